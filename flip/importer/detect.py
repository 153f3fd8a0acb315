"""Recognition of a file's format by its content, whatever its name and even if it has errors."""

from __future__ import annotations

import re
from enum import Enum

from flip.importer.source import ImportRefused, Location, read_text


class FileFormat(Enum):
    """The program that a configuration file is for."""

    KEEPALIVED = "keepalived"
    VIPPY = "vippy"
    UCARP = "ucarp"
    EARLY_FLIP = "early flip"
    FLIP = "flip"
    OTHER = "other"


def _key(*names: str) -> str:
    return rf"""(?<![\w-])["']?(?:{"|".join(names)})["']?[ \t]{{0,80}}:"""


_COMMENT_LINE = re.compile(r"^[ \t]*(?:[#!]|//).*", re.MULTILINE)
# The first match decides. Only keepalived's files can quote all the others, in scripts.
_SIGNS = (
    (
        FileFormat.KEEPALIVED,
        r"(?<![^\s}=)])(?:global_defs|vrrp_(?:instance|script|sync_group)|virtual_server"
        r"|virtual_ipaddress|static_(?:ipaddress|routes))(?![^\s{])",
    ),
    (FileFormat.VIPPY, _key("vips") + r"\s{0,80}\[|" + _key("chat", "arp-cache")),
    (
        FileFormat.EARLY_FLIP,
        _key("gosip_port", "gosip_ip", "gossip_max", "max_pings")
        + r'|"servers"\s{0,80}:\s{0,80}\[\s{0,80}\{\s{0,80}"(?:id|ip)"'
        + r'|"(?:alive|down)"[^{}]{0,400}"new"\s{0,80}:',
    ),
    (FileFormat.FLIP, r'"servers"\s{0,80}:\s{0,80}\{'),
    (FileFormat.UCARP, r"(?i:\bucarp(?:\b|_))|^(?:VIP_ADDRESS|BIND_INTERFACE)="),
    # nginx also has includes, and ends them with a semicolon.
    (FileFormat.KEEPALIVED, r"^[ \t]*(?:@\S+[ \t]+)?include[rmwba]?[ \t][^;\n]*$"),
)
_INIT = "create a configuration with 'flip init'"
_REFUSALS = {
    FileFormat.UCARP: f"is a ucarp configuration, which flip does not import; {_INIT}, "
    "from the hosts' own addresses and the VIP",
    FileFormat.EARLY_FLIP: f"is for an early version of flip, whose format has changed; {_INIT}, "
    "from the servers and the data in this file",
    FileFormat.FLIP: "is already a flip configuration; validate it with 'flip check -c FILE', "
    f"or {_INIT}",
    FileFormat.OTHER: "is not a keepalived or vippy configuration: it has no vrrp_instance, "
    f"include or vips; name keepalived.conf or vippy.conf, or {_INIT}",
}


def detect(text: str) -> FileFormat:
    """Return the format of a file's text."""
    text = _COMMENT_LINE.sub("", text)
    signs = (found for found, sign in _SIGNS if re.search(sign, text, re.MULTILINE))
    return next(signs, FileFormat.OTHER)


def importable_format(path: str) -> FileFormat:
    """Return the format of a file, which is `KEEPALIVED` or `VIPPY`.

    :raises ImportRefused: the file is unreadable, empty or in another format.
    """
    text = read_text(path)
    if not _COMMENT_LINE.sub("", text).strip():
        raise ImportRefused.at(
            Location(path), "is empty or has only comments; name the file that the daemon runs with"
        )
    found = detect(text)
    if found in _REFUSALS:
        raise ImportRefused.at(Location(path), _REFUSALS[found])
    return found
