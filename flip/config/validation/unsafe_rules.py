"""Finds the unsafe set-ups that a file shows; see `flip.config.unsafe`."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from flip.config.locations import ValidationIssue
from flip.config.unsafe import UnsafeKind, UnsafeSetup
from flip.config.validation.warnings import Host
from flip.config.values import Config

_STANDBY_EXAMPLES = {
    "tcp": '"expect": "role:master", "standby": "role:slave" for Redis',
    "http": r'"standby": "\"role\": \"replica\"" for Patroni',
    "run": '"standby": 10 for a program that exits with 10 only on a standby',
}


def unsafe_setups(config: Config, host: Host) -> tuple[UnsafeSetup, ...]:
    """Return the unsafe set-ups of a valid configuration that it does not accept."""
    return unaccepted((setup for rule in RULES for setup in rule(config, host)), config)


def unaccepted(setups: Iterable[UnsafeSetup], config: Config) -> tuple[UnsafeSetup, ...]:
    """Return the set-ups whose kind their system does not list in `accept_unsafe`."""
    return tuple(
        setup
        for setup in setups
        if not (setup.system and setup.kind in config.systems[setup.system].accept_unsafe)
    )


def issue_of(setup: UnsafeSetup) -> ValidationIssue:
    """Return a set-up as it is reported, with its place in the file."""
    return ValidationIssue(setup.path, setup.text)


def roles(config: Config, host: Host) -> Iterator[UnsafeSetup]:
    """Yield each role check that takes any failure for the answer of a standby."""
    for system in config.systems.values():
        check = system.role_check
        if check and check.standby is None:
            message = (
                f"the {check.title} cannot tell a standby from a primary that is stopped, starting"
                " or full, so a stale primary can get the resources; add a standby's answer to the"
                f" check, such as {_STANDBY_EXAMPLES[check.kind]}"
            )
            yield UnsafeSetup(UnsafeKind.ROLE_WITHOUT_STANDBY, system.place_of(check), message)


RULES = (roles,)
