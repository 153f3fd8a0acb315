"""The released runner of network tools."""

from __future__ import annotations

import os
import shutil

from flip.errors import NoExitStatus
from flip.hooks.bsd import FALLBACK_DIRECTORIES, TIMEOUT
from flip.hooks.failure import HookError
from flip.kernel.capabilities import CAPABILITIES
from flip.subprocesses import run_command


class Tool:
    """A program such as `ip` or `ifconfig`.

    :raises HookError: the program is not installed.
    """

    def __init__(self, name: str, package: str) -> None:
        searched = filter(os.path.isabs, os.environ.get("PATH", "").split(os.pathsep))
        path = shutil.which(name, path=os.pathsep.join((*searched, *FALLBACK_DIRECTORIES)))
        if path is None:
            places = f"neither on PATH nor in {', '.join(FALLBACK_DIRECTORIES)}"
            raise HookError(f"{name} is not installed: {places} ({package})")
        self._path = path

    def ask(self, *words: str, stdin: str = "") -> tuple[int, str, str]:
        """Return the exit status, the standard output and the first line of standard error."""
        env = {**os.environ, "LC_ALL": "C"}
        try:
            done = run_command([self._path, *words], timeout=TIMEOUT, env=env, input=stdin)
        except NoExitStatus as failure:
            raise HookError(failure.details) from None
        error = (done.stderr.strip() or "no reason given").splitlines()[0]
        return done.returncode, done.stdout, error

    def run(self, *words: str, stdin: str = "", accepted: str | None = None) -> str:
        """Return the standard output.

        :param accepted: an error text that counts as success.
        :raises HookError: the program failed.
        """
        status, output, error = self.ask(*words, stdin=stdin)
        if status == 0 or (accepted and accepted.lower() in error.lower()):
            return output
        command = " ".join([os.path.basename(self._path), *words])
        if any(text in error.lower() for text in ("not permitted", "permission denied")):
            raise HookError(f"needs CAP_NET_ADMIN for '{command}' ({error}): {CAPABILITIES}")
        raise HookError(f"'{command}' failed with status {status}: {error}")
