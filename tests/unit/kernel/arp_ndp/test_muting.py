"""Failures of nftables; tests/real/network/test_passive.py has the effect on a real kernel."""

from __future__ import annotations

import errno
import os
import socket
import struct
from unittest.mock import Mock

from hamcrest import assert_that, calling, equal_to, raises
from twisted.trial.unittest import SynchronousTestCase

from flip.errors import AddressError
from flip.kernel.arp_ndp.muting import Muting, close_prolonged
from flip.kernel.netlink.rtnetlink import ERROR, Request, attribute, frame
from tests.unit.kernel.fake import ETH0, on


class MutingTests(SynchronousTestCase):
    """One transaction per change."""

    def muting(self, *replies):
        self.sock = Mock(**{"getsockname.return_value": (7, 0)})
        self.sock.recv.side_effect = [*replies, BlockingIOError]
        return Muting(lambda: self.sock, {"eth0": ETH0})

    def test_refusal_closes_the_socket(self):
        """An earlier muting then cannot outlast its reason."""
        refusal = struct.pack("=i16x", -errno.EOPNOTSUPP)
        muting = self.muting(frame(Request(ERROR, 0, refusal), 1))
        assert_that(calling(muting.replace).with_args([], []), raises(AddressError))
        assert_that(self.sock.close.call_count, equal_to(1))

    def test_prolonged_muting_expires_and_belongs_to_the_returned_descriptor(self):
        muting = self.muting()
        with open(os.devnull) as file:
            self.sock.fileno = file.fileno
            descriptor = muting.prolong([on("192.0.2.10")], [], 10.0)
        self.addCleanup(os.close, descriptor)
        self.assertIn(attribute(11, (10_000).to_bytes(8, "big")), self.sock.send.call_args[0][0])
        assert_that(self.sock.close.call_count, equal_to(1))

    def test_reused_descriptor_is_not_closed(self):
        with socket.socket(socket.AF_UNIX) as other:
            close_prolonged(other.fileno())
            os.fstat(other.fileno())

    def test_link_local_address_is_muted_only_on_its_own_link(self):
        self.muting().replace([on("169.254.0.1")], [])
        sent, packed = self.sock.send.call_args[0][0], socket.inet_aton("169.254.0.1")
        self.assertIn(attribute(1, struct.pack("=I", ETH0.number) + packed), sent)
        self.assertNotIn(attribute(1, packed), sent)

    def test_thousands_of_addresses_fit_in_one_datagram(self):
        """An address on a missing interface is skipped."""
        addresses = [on(f"2001:db8::{n:x}") for n in range(1, 5000)]
        self.muting().replace([*addresses, on("2001:db8::1", interface="gone")], addresses)
        assert_that(self.sock.send.call_count, equal_to(1))
