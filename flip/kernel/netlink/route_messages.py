"""The netlink format of a route, as in <linux/rtnetlink.h>."""

from __future__ import annotations

import struct

GET_ROUTE = 26
APPEND = 0x800  # NLM_F_APPEND
# Family, destination and source prefix lengths, TOS, table, protocol, scope, type, flags.
ROUTE_HEADER = struct.Struct("=BBBBBBBBI")
DESTINATION, INTERFACE, METRIC, TABLE, EXPIRES = 1, 4, 6, 15, 23  # attributes
KERNEL = 2  # the protocol of the route to an address's subnet
UNICAST = 1
ON_LINK = 4  # RTNH_F_ONLINK: use the gateway even though no route leads to it
