"""Reading of `global_defs`: the settings of a node, and the defaults of its instances."""

from __future__ import annotations

from collections.abc import Sequence

from flip.migration.importer.keepalived import corrections, vocabulary
from flip.migration.importer.keepalived.ledger import Block, Ledger
from flip.migration.importer.syntax import Directive

_UNUSED = "no instance depends on it"
# For each keyword: the number of values without which it is refused, and why flip does not need it.
# The report gives that reason unless a later step records the line as converted or unsupported.
_SETTINGS = {
    "router_id": (0, 'the keys of "servers" name the nodes'),
    "script_user": (1, "only --script-users keeps it"),
    "enable_script_security": (0, "decides only which scripts keepalived runs"),
    "default_interface": (1, _UNUSED),
    "vmac_prefix": (1, _UNUSED),
    "vrrp_strict": (0, "flip does not use VRRP"),
    "vrrp_version": (1, "decides only how advert_int is rounded"),
    "vrrp_mcast_group4": (1, "flip does not use multicast"),
    "vrrp_mcast_group6": (1, "flip does not use multicast"),
    "vrrp_garp_master_delay": (1, _UNUSED),
    "vrrp_garp_master_refresh": (1, _UNUSED),
    "vrrp_down_timer_adverts": (1, _UNUSED),
}
_WITH_SCRIPTS = {"vrrp_instance", "vrrp_sync_group", "vrrp_script"}
# The blocks that copy a default at the moment when keepalived reads them.
_COPIED_BY = {
    "script_user": _WITH_SCRIPTS,
    "enable_script_security": _WITH_SCRIPTS,
    "vrrp_garp_master_delay": {"vrrp_instance"},
    "vrrp_garp_master_refresh": {"vrrp_instance"},
    "vrrp_down_timer_adverts": {"vrrp_instance"},
}


class GlobalDefs:
    """All `global_defs` blocks of a file.

    :ivar realtime: the real-time priority, or 0.
    """

    def __init__(self, ledger: Ledger, top: Block, *, on_node: bool) -> None:
        """Take the blocks.

        :param on_node: whether this host is a node, so that its accounts are keepalived's.
        """
        _report_late_defaults(ledger, top.remaining)  # before `take` removes the sections
        sections = top.take("global_defs")
        for section in sections:
            ledger.not_needed(section, "see its entries")
        lines = [line for section in sections for line in section.block or ()]
        block = Block(ledger, lines, sections=sections)
        unknown_account = corrections.unknown_account(lines) if on_node else ""
        self._lines: dict[str, Directive] = {}
        for keyword, (values, reason) in _SETTINGS.items():
            # The last line counts, but after a `script_user` that does not exist, keepalived
            # accepts no other.
            preferred = unknown_account if keyword == "script_user" else ""
            if setting := block.last(keyword, values=values, preferred=preferred):
                self._lines[keyword] = setting
                ledger.not_needed(setting, reason)
        priority, line = block.number("vrrp_rt_priority", least=1, most=99)
        self.realtime = int(priority or 0)
        if line:
            ledger.converted(line, '"realtime"')
        block.finish(vocabulary.GLOBAL)

    def line(self, keyword: str) -> Directive | None:
        """Return the directive that counts for a keyword."""
        return self._lines.get(keyword)

    def value(self, keyword: str) -> str | None:
        """Return the first value of a keyword."""
        line = self.line(keyword)
        return line.words[1] if line and len(line.words) > 1 else None

    @property
    def script_user(self) -> str | None:
        """The default account of scripts, as "USER" or "USER:GROUP"."""
        line = self.line("script_user")
        return ":".join(line.words[1:3]) if line else None


def _report_late_defaults(ledger: Ledger, top: Sequence[Directive]) -> None:
    """Report the defaults that stand below blocks to which a reload then does not apply them.

    At its start, keepalived reads `global_defs` in a pass of its own. A reload has only one pass.
    """
    above: set[str] = set()
    for directive in top:
        above.add(directive.keyword)
        if directive.keyword != "global_defs":
            continue
        for line in directive.block or ():
            if above & _COPIED_BY.get(line.keyword, set()):
                ledger.difference(
                    "global_defs below other blocks",
                    "keepalived applies this to the blocks above it when it starts, but not after"
                    " a reload. flip follows the start.",
                    line,
                )
