"""Any other cloud, through the operator's program; docs/reference/cloud.md has its interface."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from ipaddress import ip_address
from pathlib import Path

from flip.base.process_stat import read_stat
from flip.base.sessions import kill_session
from flip.base.subprocesses import run_command
from flip.cloud.worker.messages import Access, CloudReply, Verb
from flip.errors import CloudError, HookNotFound, NoExitStatus
from flip.process.programs.hooks import find_hook

QUOTE = "' "  # ends the command in the message of `NoExitStatus`
LONGEST_ENDING = 200  # characters of standard error in a message


class CloudProgram:
    """A `CloudDriver`. No message has the program's arguments, which may be secret."""

    def __init__(self, access: Access) -> None:
        self._access = access

    def read(self) -> CloudReply:
        """See `CloudDriver.read`."""
        words = self._run("read", self._access.addresses).split()
        try:
            printed = {str(ip_address(word.partition("/")[0])) for word in words}
        except ValueError:
            raise CloudError(
                "read: the program may print only addresses", is_lasting=True
            ) from None
        return CloudReply(routed=sorted(printed.intersection(self._access.addresses)))

    def assign(self, address: str, confirm: Callable[[], None]) -> None:
        """See `CloudDriver.assign`."""
        confirm()
        self._run("assign", [address])

    def rehearse(self, address: str) -> None:
        """See `CloudDriver.rehearse`."""
        self._run("rehearse", [address])

    def strangers(self) -> dict[str, str]:
        """Return nothing, because a program knows only whether an address is routed here."""
        return {}

    def explain(self, error: Exception) -> CloudError | None:
        """See `CloudDriver.explain`."""
        if isinstance(error, HookNotFound):
            return CloudError(f"cannot run {error.details}", is_lasting=True)
        return None

    def secrets(self) -> Iterable[str]:
        """Return the program's arguments, and the values of those like --name=value."""
        arguments = self._access.run[1:]
        return [*arguments, *(argument.partition("=")[2] for argument in arguments)]

    def _run(self, verb: Verb, addresses: Sequence[str]) -> str:
        access = self._access
        name, *arguments = access.run
        found = find_hook(
            name,
            base=Path(access.directory),
            hook_dir=None if access.hook_dir is None else Path(access.hook_dir),
            path=os.environ.get("PATH", os.defpath),
        )
        try:
            ended = run_command(
                [*found.argv, *arguments, verb, *addresses],
                timeout=access.timeout,
                env=os.environ | {"FLIP_NODE": access.node, "FLIP_NODE_IP": access.ip},
                own_session=True,
            )
        except NoExitStatus as error:
            raise CloudError(f"{verb}: {name} {error.details.rpartition(QUOTE)[2]}") from None
        if ended.returncode:
            ending = _last_lines(ended.stderr)
            details = f": {ending}" if ending else ""
            raise CloudError(f"{verb}: {name} exited with {ended.returncode}{details}")
        return ended.stdout


def _last_lines(text: str) -> str:
    """Return the last line, and the earlier ones that fit. A cut one could show half a secret."""
    lines: list[str] = []
    for line in reversed(text.strip().splitlines()):
        if lines and len(" ".join([line, *lines])) > LONGEST_ENDING:
            break
        lines.insert(0, line.strip())
    return " ".join(lines)


def kill_programs(worker: int) -> None:
    """Kill the programs of a worker that ends, because nothing else would limit their time."""
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):  # it has exited
            if read_stat(process).parent == worker:
                kill_session(int(process.name))
