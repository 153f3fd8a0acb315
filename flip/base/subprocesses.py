"""Runs a command to its end, for callers that may block.

The hooks use this module, so it depends only on the standard library.
"""

from __future__ import annotations

import shlex
import subprocess
from collections.abc import Mapping, Sequence
from contextlib import suppress

from flip.base.sessions import kill_session
from flip.errors import NoExitStatus

REAP_TIMEOUT = 5.0  # seconds; a process in uninterruptible sleep outlasts SIGKILL


def run_command(
    command: Sequence[str],
    *,
    timeout: float,
    input: str | None = None,
    env: Mapping[str, str] | None = None,
    own_session: bool = False,
    merge_stderr: bool = False,
    user: str | None = None,
) -> subprocess.CompletedProcess[str]:
    """Run a command, and return its exit status and output. Invalid UTF-8 is escaped.

    :param timeout: seconds for the command to exit and for its output to end. It is then killed.
    :param input: its standard input, which is otherwise empty.
    :param env: replaces the environment of this process.
    :param own_session: keeps the terminal's signals, such as Ctrl-C, from the command. Its whole
        session is then killed at the timeout.
    :param merge_stderr: returns standard error as part of standard output.
    :param user: the name of the user to run it as; only root can choose one.
    :raises NoExitStatus: the command could not be started, or timed out.
    """
    shown = shlex.join(command)
    try:
        process = subprocess.Popen(  # noqa: TID251
            command,
            stdin=subprocess.DEVNULL if input is None else subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT if merge_stderr else subprocess.PIPE,
            encoding="utf-8",
            errors="backslashreplace",
            env=env,
            start_new_session=own_session,
            user=user,
        )
    except KeyError as error:
        raise NoExitStatus(f"'{shown}' cannot be started: there is no user {user}") from error
    except OSError as error:
        raise NoExitStatus(f"'{shown}' cannot be started: {error.strerror}") from error
    try:
        output, errors = process.communicate(input, timeout)
    except BaseException as error:
        _kill(process, own_session)
        if isinstance(error, subprocess.TimeoutExpired):
            raise NoExitStatus(f"'{shown}' timed out after {timeout:g} s") from None
        raise
    return subprocess.CompletedProcess(command, process.returncode, output, errors or "")


def _kill(process: subprocess.Popen[str], own_session: bool) -> None:  # noqa: TID251
    """Kill and reap a process. Do not drain its pipes, which a descendant may keep open."""
    with suppress(OSError):  # it has exited, or runs as a different user
        if own_session:
            kill_session(process.pid)
        else:
            process.kill()
    for pipe in filter(None, (process.stdin, process.stdout, process.stderr)):
        with suppress(OSError):
            pipe.close()
    with suppress(subprocess.TimeoutExpired):
        process.wait(REAP_TIMEOUT)
