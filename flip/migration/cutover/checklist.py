"""Runs the checks that one host makes before a cutover stops anything.

`flip cutover` calls `Checklist.check` first, and `confirm` once the commands on all hosts have met.
The checks themselves are mostly in `preflight`, `scripts` and `service`. Their order matters: no
script is run before it is known not to rely on keepalived.
"""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path

from flip.base.abbreviation import few
from flip.config import Config
from flip.errors import CutoverFailed
from flip.kernel.blocking import listed
from flip.kernel.interface import Address
from flip.migration.cutover.daemons import FlipDaemon, ManagedDaemon, processes
from flip.migration.cutover.firewall import may_masquerade
from flip.migration.cutover.keepalived import DEFAULT_FILES, Keepalived, read_process
from flip.migration.cutover.preflight import CutoverScope, check_scripts, check_unedited
from flip.migration.cutover.scripts import ScriptComparison
from flip.migration.cutover.service import check_dependencies, check_scripts_end, unit_of
from flip.migration.cutover.uplinks import yielding
from flip.migration.cutover.vrrp import Advertisers, VrrpListener
from flip.migration.importer.keepalived.installed import Installed, read_installed
from flip.migration.importer.source import ImportRefused
from flip.process.programs.hooks import find_hooks
from flip.units.service_trial import ServiceTrial, try_service

LISTENING = 2.5  # seconds to wait for the advertisement of a VRRP master
VIRTUAL_SERVERS = Path("/proc/net/ip_vs")  # the kernel's LVS table
HEADING = 3  # lines at the top of that table


class Checklist:
    """Decides whether this host can replace `old` with `new`, or already has.

    :param addresses: the VIPs that are on this host.
    :param say: prints what does not prevent the cutover.
    """

    def __init__(
        self,
        config: Config,
        scope: CutoverScope,
        old: ManagedDaemon,
        new: ManagedDaemon,
        addresses: Sequence[Address],
        say: Callable[[str], None],
    ) -> None:
        self._config = config
        self._scope = scope
        self._old = old
        self._new = new
        self._addresses = addresses
        self._say = say
        self._to_flip = isinstance(new, FlipDaemon)
        # The files that the checks rely on, as they were then, for `confirm`.
        self._checked_contents = {str(config.path): _contents(str(config.path))}

    def check(self, *, omits: bool, by_unit: bool, run_scripts: bool, unprivileged: bool) -> bool:
        """Check this host; return whether flip must acquire its VIPs before the standbys start.

        :param omits: whether a server is left out.
        :param by_unit: whether a systemd unit starts flip: by default, or through --start-flip.
        :param run_scripts: accept scripts that do not skip the cutover, or may need keepalived.
        :param unprivileged: accept notify scripts that lose their user.
        :raises CutoverFailed: the cutover must not begin.
        :raises ConfigError: a program is missing.
        """
        config = self._config
        scope = self._scope
        self._check_daemons()
        running = _keepalived() if self._old.name == "keepalived" else None
        installed = self._check_keepalived(running) if running else None
        scripts = ScriptComparison(config, running, installed)
        self._check_programs(scripts, installed, run_scripts)
        scope.check_absent_servers()
        if not self._to_flip:
            if not run_scripts and self._old.is_running():
                scope.check_units_outlast_flip()
            return False
        # The remaining checks apply only to a cutover to flip.
        check_unedited(config)
        must_start_first = scope.check_placement(scope.points(self._addresses))
        self._check_sources()
        if omits:
            scope.check_advertisers(self._masters())
        if by_unit:
            self._check_unit_dependencies()
        if running:
            check_scripts_end([*processes(self._old.name)], time.sleep)
        self._check_scripts_under_flip(scripts, by_unit=by_unit, unprivileged=unprivileged)
        return must_start_first

    def _check_scripts_under_flip(
        self, scripts: ScriptComparison, *, by_unit: bool, unprivileged: bool
    ) -> None:
        """Check that flip's service can start, and that the scripts work there as they do now."""
        config = self._config
        scripts.check_failovers()  # before the next two steps, which run the scripts
        service = self._try_service(by_unit)
        try_as_root = partial(try_service, None, config.path, config.id)  # without a unit
        scripts.check_health(service, try_as_root, self._say)
        if not unprivileged:
            scripts.check_privileges(service.user)

    def confirm(self) -> None:
        """Check that the files which `check` has read are still the same.

        :raises CutoverFailed: one is not.
        """
        changed = [
            file for file, contents in self._checked_contents.items() if _contents(file) != contents
        ]
        if changed:
            raise CutoverFailed(f"{few(changed)} changed after it was checked. Run this again.")

    def check_finished(self) -> None:
        """Check that the cutover is in effect, given that only the new daemon runs here.

        :raises CutoverFailed: it is not.
        """
        self._scope.check_finished(to_flip=self._to_flip)
        if not self._to_flip:
            self._scope.check_absent_servers()
        elif (reason := self._new.awaited(points=())) is not None:
            raise CutoverFailed(f"flip already runs on this host, but {reason}.")
        elif masters := self._masters():
            raise CutoverFailed(
                f"flip already runs on this host, but keepalived on {few(masters)} advertises its"
                " VIPs. Stop keepalived there."
            )

    def _check_daemons(self) -> None:
        old = self._old
        new = self._new
        path = self._config.path
        if new.is_running():
            raise CutoverFailed(f"Both daemons run on this host. Stop {new.name} first.")
        if self._to_flip and not old.is_running():
            raise CutoverFailed(f"{old.name} does not run on this host. Start it first.")
        old.check_commands()
        new.check_commands()
        if self._to_flip and new.uses_systemd and str(path) not in new.unit_property("ExecStart"):
            raise CutoverFailed(
                f"{new.unit}.service does not use {path}. Install the file where the unit expects"
                " it, or use --unit, or --start-flip and --stop-flip."
            )

    def _check_programs(
        self, scripts: ScriptComparison, installed: Installed | None, run_scripts: bool
    ) -> None:
        """Check that flip's programs exist and, unless `run_scripts`, that scripts are harmless."""
        if run_scripts and not self._to_flip:
            return  # a missing program must not block the way back
        # This raises `ConfigError` for a missing program.
        hooks = find_hooks(self._config, os.environ.get("PATH", os.defpath))
        if run_scripts:
            return
        keepalived = installed if self._to_flip else self._next_keepalived()
        doubts = scripts.doubts() if self._to_flip else ()
        systems = {name for name, _ in self._scope.vips.values()}
        check_scripts(hooks, systems, _notify_commands(keepalived), doubts)

    def _check_unit_dependencies(self) -> None:
        if old_unit := unit_of(processes(self._old.name)):
            config = self._config
            managed = {unit for name in config.me.systems for unit in config.systems[name].units}
            check_dependencies(old_unit, f"{self._new.unit}.service", managed)

    def _check_keepalived(self, running: Keepalived) -> Installed | None:
        """Return what keepalived does, or None if its file is unreadable.

        :raises CutoverFailed: it runs other files, or its stop would delete what flip lacks.
        """
        try:
            installed = read_installed(running.file, running.id)
        except ImportRefused as error:
            self._say(
                f"Cannot read {running.file}, so its scripts are taken to run as root: {error}"
            )
            installed = None
        files = installed.files if installed else (running.file,)
        self._checked_contents |= {file: _contents(file) for file in files}
        if changed := running.changed(files):
            raise CutoverFailed(
                f"{few(changed)} changed after keepalived read its configuration, so a rollback"
                " might not restore what runs now. Undo any edit that must not take effect, and"
                " reload keepalived."
            )
        # `lvs` says only that the process would act on virtual servers. Its file shows whether it
        # has any; failing that, the kernel's table does.
        if running.lvs and (installed.manages_lvs if installed else _has_virtual_servers()):
            raise CutoverFailed(
                f"keepalived also manages LVS ({running.file}), and stopping it would delete the"
                " virtual servers. Move them to a second keepalived that runs with --check, or to"
                " HAProxy. If one only stops keepalived when this host's service fails, replace it"
                " with a health check in flip."
            )
        if installed and installed.static:  # blocks such as static_routes, outside any instance
            raise CutoverFailed(
                f"keepalived deletes its {few(installed.static)} when it stops. While this host is"
                f" a backup, remove them from {running.file} and reload keepalived, which deletes"
                " them. Then add them to the host's network configuration."
            )
        return installed

    def _next_keepalived(self) -> Installed | None:
        """Return what keepalived will do, if its unit starts it with a readable default file."""
        if self._new.name == "keepalived" and self._new.uses_systemd:
            with suppress(ImportRefused):
                return read_installed(DEFAULT_FILES[0])
        return None

    def _try_service(self, by_unit: bool) -> ServiceTrial:
        """Try flip's start and checks as its service would run them, or else as root."""
        path = self._config.path
        id = self._config.id
        unit = self._new.unit
        if by_unit:
            # Pass the node ID only if the unit does, so that the trial finds it in the same
            # way.
            named = " --id" in self._new.unit_property("ExecStart")
            return try_service(f"{unit}.service", path, id if named else None)
        self._say(
            "Testing flip as root. If --start-flip starts a systemd unit, name it with --unit."
        )
        return try_service(None, path, id)

    def _check_sources(self) -> None:
        """Report the VIPs that cease to be source addresses; fail if the host may masquerade.

        If a /32 VIP is the only address of an interface, Linux uses it as the source there under
        keepalived. flip lets an address on `lo` or a dummy interface take that role instead.
        """
        if not (ips := yielding(listed(), self._addresses)):
            return
        change = (
            f"Under flip, the host's address on lo or a dummy replaces {few(ips)} as the source"
        )
        if may_masquerade():
            raise CutoverFailed(
                f"{change} of any masqueraded connection, which may then get no replies. Give the"
                " VIP a prefix length, or replace masquerading with an snat rule."
            )
        self._say(f"{change} of its own packets, unless their route has 'src'.")

    def _masters(self) -> list[str]:
        """Return the addresses of the other hosts that advertise the VIPs with VRRP."""
        advertisers = Advertisers(self._scope.vips, time.monotonic)
        with ExitStack() as cleanup:
            listener = VrrpListener(advertisers, cleanup)
            time.sleep(LISTENING)
            listener.read()
        return sorted(advertisers.take())


def _notify_commands(installed: Installed | None) -> list[tuple[str, ...]]:
    """Return the commands of keepalived's notify scripts: those that belong to no health check."""
    if installed is None:
        return []
    return [script.argv for script in installed.scripts if script.check is None]


def _contents(file: str) -> bytes | None:
    with suppress(OSError):
        return Path(file).read_bytes()
    return None


def _has_virtual_servers() -> bool:
    return VIRTUAL_SERVERS.exists() and len(VIRTUAL_SERVERS.read_text().splitlines()) > HEADING


def _keepalived() -> Keepalived | None:
    for directory in processes("keepalived"):
        with suppress(OSError):  # the child that runs a script has exited
            return read_process(directory)
    return None
