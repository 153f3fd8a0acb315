"""Runs a command in a temporary clone of a service: as its user, in its sandbox and environment.

The clone is a unit file with the service's own text. A transient unit would not do, because
``systemd-run`` supports only some settings, and no specifiers.
"""

from __future__ import annotations

import os
import re
import secrets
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
BusName=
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
    _, at, instance = service.name.removesuffix(".service").partition("@")
    name = f"flip-clone-{secrets.token_hex(4)}{at}{instance}.service"
    patient = systemd._replace(timeout=timeout + systemd.timeout)
    try:
        with ExitStack() as cleanup:
            directory = Path(cleanup.enter_context(TemporaryDirectory(dir=RUNTIME_UNITS.parent)))
            files = (Path(one) for one in (service["FragmentPath"], *service.names("DropInPaths")))
            text = _service_sections(os.fsdecode(one.read_bytes()) for one in files)
            own = LIFE_CYCLE.format(
                command=" ".join(map(_quoted, command)),
                timeout=timeout,
                directory=directory,
                name=service.name.replace("%", "%%"),
            )
            # Private, because a drop-in may hold credentials.
            (directory / name).write_bytes(os.fsencode("\n".join((*text, own))))
            (directory / name).chmod(0o600)
            cleanup.callback((directory / name).replace(RUNTIME_UNITS / name).unlink)
            cleanup.callback(_stop, systemd, name)
            patient.control("start", name)
            (ended,) = systemd.show([name], "ExecMainStatus").values()
            output, errors = (_text(directory / one) for one in ("output", "errors"))
    except OSError as error:
        raise SystemdUnavailable(f"cannot clone {service.name}: {error}") from error
    return CompletedProcess(command, int(ended["ExecMainStatus"]), output, errors)


def _service_sections(texts: Iterable[str]) -> Iterator[str]:
    """Yield the lines of each [Service] section; the others relate the service to other units."""
    for text in texts:
        inside = False
        for line in text.removeprefix("\N{BYTE ORDER MARK}").split("\n"):
            if heading := re.fullmatch(r"\s*\[([\w-]+)\]\s*", line):
                inside = heading[1] == "Service"
            if inside:
                yield line
        yield ""  # ends a continued line


def _quoted(word: str) -> str:
    escaped = re.sub(r'[\x00-\x1f"\\]', lambda match: f"\\x{ord(match[0]):02x}", word)
    return '"' + escaped.replace("%", "%%").replace("$", "$$") + '"'


def _stop(systemd: Systemd, name: str) -> None:
    with suppress(SystemdUnavailable):  # it was never loaded, or an earlier error says more
        systemd.control("stop", name)


def _text(path: Path) -> str:
    return path.read_text(errors="backslashreplace") if path.exists() else ""
