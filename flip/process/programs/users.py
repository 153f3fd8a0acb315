"""Runs a program as a different user.

Only a fork could change the user, so util-linux's setpriv does. It replaces itself with the
program, which therefore keeps the process ID, the signals and the exit status of any other hook.
"""

from __future__ import annotations

import grp
import os
import pwd
import shutil
from pathlib import Path

from flip.base.container import Remedy
from flip.base.subprocesses import run_command
from flip.errors import HookNotFound, NoExitStatus
from flip.process.programs.call import DEFAULT_PATH

TIMEOUT = 10.0  # seconds
_NOT_EXECUTABLE = 3  # an exit status that setpriv does not have


def launcher(user: str, program: Path) -> tuple[str, ...]:
    """Return the words that precede a program to run it as a user. Blocks, to try them.

    :param user: "NAME" or "NAME:GROUP". The program has that user's home directory, no other
        group, and no capabilities unless the user is root.
    :raises HookNotFound: the program cannot be run as that user.
    """
    account, gid = _account(user)
    setpriv = shutil.which("setpriv", path=DEFAULT_PATH)
    if setpriv is None:
        raise HookNotFound(f"Running {program} as {user} needs setpriv; install util-linux.")
    variables = (f"HOME={account.pw_dir}", f"USER={account.pw_name}", f"LOGNAME={account.pw_name}")
    ids = (f"--reuid={account.pw_uid}", f"--regid={gid}", f"--groups={gid}")
    words = ("/usr/bin/env", *variables, setpriv, *ids, "--inh-caps=-all")
    test = f'[ -x "$0" ] || exit {_NOT_EXECUTABLE}'
    try:
        trial = run_command((*words, "/bin/sh", "-c", test, str(program)), timeout=TIMEOUT)
    except NoExitStatus as error:
        raise HookNotFound(f"{program} cannot be run as {user}: {error.details}.") from error
    if trial.returncode == _NOT_EXECUTABLE:
        raise HookNotFound(
            f"{program} cannot be executed by {user}; check its mode and that of its directories."
        )
    if trial.returncode:
        raise HookNotFound(
            f"{program} is to run as {user}, but user {os.geteuid()} may not change users."
            f" {Remedy.SCRIPT_USERS}."
        )
    return words


def _account(user: str) -> tuple[pwd.struct_passwd, int]:
    name, _, group = user.partition(":")
    try:
        account = pwd.getpwnam(name)
    except KeyError:
        raise HookNotFound(f"This host has no user {name}; create it, or change `user`.") from None
    try:
        return account, grp.getgrnam(group).gr_gid if group else account.pw_gid
    except KeyError:
        raise HookNotFound(
            f"This host has no group {group}; create it, or change `user`."
        ) from None
