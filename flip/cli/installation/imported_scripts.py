"""Reviews the scripts of an imported configuration, on a host that gets it by invitation."""

from __future__ import annotations

from flip.base.escaping import escape_line
from flip.config import Config
from flip.config.sections.keepalived_notify import programs_of
from flip.errors import UnusableOption
from flip.migration.importer import report, script_effects, script_review
from flip.migration.importer.model import ReportNote


def reviewed_scripts(config: Config) -> list[str]:
    """Read this host's scripts, which the import could not, and return the warnings about them.

    Under keepalived, a check script can move all VIPs by stopping that daemon. Under flip, the
    same effect needs such a check in each of the node's systems.

    :raises UnusableOption: one relies on keepalived, or would start it.
    """
    problems: list[str] = []
    remarks: list[ReportNote] = []
    stopping_checks: list[str] = []  # the titles of those whose scripts stop keepalived
    unmoved_systems = {*config.me.systems}  # those that no such check makes unhealthy
    for name in config.me.systems:
        system = config.systems[name]
        for check in system.checks:
            if check.kind != "run":
                continue
            argv = (check.target, *(check.arguments or ()))
            effects = script_effects.effects(argv)
            problems += (finding.message for finding in script_review.lost_failovers(argv))
            remarks += script_review.remarks(effects, notifies=False)
            if script_review.causes_failover(effects):
                stopping_checks.append(check.title)
                if not check.penalty:  # with a penalty, the node would stay healthy
                    unmoved_systems.discard(name)
        for _key, _path, program in programs_of(system, config.id):  # its notify scripts
            argv = (program,) if isinstance(program, str) else program
            problems += (finding.message for finding in script_review.unwanted_starts(argv))
            remarks += script_review.remarks(script_effects.effects(argv), notifies=True)
    if stopping_checks and unmoved_systems:
        problems.append(_lost_failover(stopping_checks[0], unmoved_systems))
    if problems:
        raise UnusableOption("; ".join(map(escape_line, dict.fromkeys(problems))))
    return [escape_line(f"{report.heading(note)}: {note.text}") for note in report.merged(remarks)]


def _lost_failover(check_title: str, systems: set[str]) -> str:
    """Describe a check that moved all VIPs under keepalived, but would not move these systems."""
    return (
        f"on this host, the {check_title} stops keepalived, which moved all VIPs, but its failure"
        f" would not make this node unhealthy for {', '.join(sorted(systems))}. Import again on"
        " this host, and replace the files on the others"
    )
