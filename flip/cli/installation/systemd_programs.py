"""Runs systemd's programs for ``flip setup`` and ``flip allow``. It blocks."""

from __future__ import annotations

import shutil

from flip.base.subprocesses import run_command
from flip.errors import NoExitStatus, SetupFailed

COMMAND_TIMEOUT = 300.0  # seconds; a reload of systemd can take minutes on a busy host


def call(program: str, *arguments: str) -> None:
    """Run one of systemd's programs.

    :raises SetupFailed: it is not installed, or has failed.
    """
    if shutil.which(program) is None:
        raise SetupFailed(
            f"{program} is not installed. Install it; on a host without systemd, have your"
            " service manager run 'twistd -n flip' instead."
        )
    try:
        result = run_command([program, *arguments], timeout=COMMAND_TIMEOUT)
    except NoExitStatus as error:
        raise SetupFailed(f"{error.details}.") from error
    if result.returncode:
        raise SetupFailed(f"{program} exited with {result.returncode}: {result.stderr.strip()}")
