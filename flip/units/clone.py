"""Runs a command in a temporary clone of a service: as its user, in its sandbox and environment.

The clone is a unit file with the service's own text. A transient unit would not do, because
``systemd-run`` supports only some settings, and no specifiers.
"""

from __future__ import annotations

import os
import re
import secrets
import stat
from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path
from subprocess import CompletedProcess
from tempfile import TemporaryDirectory

from flip.errors import SystemdUnavailable
from flip.hooks.units import BOOTED, Unit
from flip.units.systemd import Systemd

PROPERTIES = "FragmentPath,DropInPaths"
RUNTIME_UNITS = Path(BOOTED)

# Replaces the life cycle of the service. The clone never fails, so it triggers no OnFailure=, and
# when it stops, it deletes neither the PID file nor the sockets of the running service.
LIFE_CYCLE = """\
[Service]
Type=oneshot
RemainAfterExit=yes
ExecCondition=
ExecStartPre=
ExecStart=
ExecStart=-{command}
ExecStartPost=
ExecReload=
ExecStop=
ExecStopPost=
TimeoutStartSec={timeout:g}
Restart=no
RestartForceExitStatus=
WatchdogSec=0
NotifyAccess=none
PIDFile=
RuntimeDirectoryPreserve=yes
KillMode=control-group
StandardInput=null
StandardOutput=file:{directory}/output
StandardError=file:{directory}/errors

[Unit]
Description=Test in a clone of {name}
DefaultDependencies=no
CollectMode=inactive-or-failed
FailureAction=none
"""


def run_in_clone(
    systemd: Systemd, service: Unit, command: Sequence[str], timeout: float
) -> CompletedProcess[str]:
    """Run a command to its end, and kill what it leaves behind. Needs root.

    :param service: a loaded service, with `PROPERTIES`.
    :param timeout: in seconds.
    :raises SystemdUnavailable: the clone cannot be created or started, or has timed out.
    """
    _, at_sign, instance = service.name.removesuffix(".service").partition("@")
    name = f"flip-clone-{secrets.token_hex(4)}{at_sign}{instance}.service"
    patient_systemd = systemd._replace(timeout=timeout + systemd.timeout)
    try:
        with ExitStack() as cleanup:
            directory = Path(cleanup.enter_context(TemporaryDirectory(dir=RUNTIME_UNITS.parent)))
            paths = (service["FragmentPath"], *service.names("DropInPaths"))
            settings = _service_sections(os.fsdecode(Path(path).read_bytes()) for path in paths)
            life_cycle = LIFE_CYCLE.format(
                command=" ".join(map(_quoted, command)),
                timeout=timeout,
                directory=directory,
                name=service.name.replace("%", "%%"),
            )
            draft = directory / name
            draft.write_bytes(os.fsencode("\n".join((*settings, life_cycle))))
            # A drop-in may hold credentials, but systemd logs a warning about a private unit.
            draft.chmod(0o644 if all(map(_is_public, paths)) else 0o600)
            unit_file = draft.replace(RUNTIME_UNITS / name)
            cleanup.callback(unit_file.unlink)
            cleanup.callback(_stop, systemd, name)
            patient_systemd.control("start", name)
            (finished_clone,) = systemd.show([name], "ExecMainStatus").values()
            output = _text(directory / "output")
            errors = _text(directory / "errors")
    except OSError as error:
        raise SystemdUnavailable(f"cannot clone {service.name}: {error}") from error
    return CompletedProcess(command, int(finished_clone["ExecMainStatus"]), output, errors)


def _service_sections(texts: Iterable[str]) -> Iterator[str]:
    """Yield the lines of each [Service] section; the others relate the service to other units."""
    for text in texts:
        inside = False
        for line in text.removeprefix("\N{BYTE ORDER MARK}").split("\n"):
            if heading := re.fullmatch(r"\s*\[([\w-]+)\]\s*", line):
                inside = heading[1] == "Service"
            # Two services cannot share a bus name, and an empty BusName= does not reset it.
            if inside and not re.match(r"\s*BusName\s*=", line):
                yield line
        yield ""  # ends a continued line


def _quoted(word: str) -> str:
    """Quote one word for ExecStart=, so that systemd expands no specifier or variable in it."""
    escaped = re.sub(r'[\x00-\x1f"\\]', lambda match: f"\\x{ord(match[0]):02x}", word)
    return '"' + escaped.replace("%", "%%").replace("$", "$$") + '"'


def _is_public(path: str) -> bool:
    """Return whether every user can read a file."""
    file = Path(path).resolve()
    is_reachable = all(parent.stat().st_mode & stat.S_IXOTH for parent in file.parents)
    return is_reachable and bool(file.stat().st_mode & stat.S_IROTH)


def _stop(systemd: Systemd, name: str) -> None:
    with suppress(SystemdUnavailable):  # it was never loaded, or an earlier error says more
        systemd.control("stop", name)


def _text(path: Path) -> str:
    return path.read_text(errors="backslashreplace") if path.exists() else ""
