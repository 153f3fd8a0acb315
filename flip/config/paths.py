"""Resolution of a node's configuration file, directories and control socket path."""

from __future__ import annotations

import os
import pwd
import re
import sys
from collections.abc import Mapping
from pathlib import Path

from flip.config.locations import ValidationIssue, shown

SYSTEM_FILE = Path("/etc/flip/flip.json")  # the file that the systemd units use
LONGEST_SOCKET = 100  # bytes; Linux allows 107, macOS and the BSDs 103

_PLACEHOLDER = re.compile(r"\{[^{}/]*\}")


class Paths:
    """The resolved paths of one node.

    :ivar faults: the errors found; the paths are usable only if this is empty.
    """

    def __init__(
        self,
        settings: Mapping[str, str],
        id: str | None,
        base: Path,
        environ: Mapping[str, str],
        user: int,
        *,
        needs_socket: bool = True,
    ) -> None:
        """Resolve and validate the paths.

        :param settings: `hook_dir`, `state_dir` and `control`, as far as the file sets them.
        :param id: the node's ID, or None if it is unknown.
        :param base: the directory of the configuration file.
        :param user: the numeric ID of the user that runs the node.
        :param needs_socket: whether the control socket's path must be short enough to be opened.
        """
        self.faults: list[ValidationIssue] = []
        self._settings = settings
        self._id = id or "ID"  # a placeholder, so that the paths can still be validated
        self._base = base
        self._environ = environ
        self._user = user
        self.hook_dir = self._explicit("hook_dir")
        self.state_dir = self._explicit("state_dir") or self._state_dir()
        self.control = self._explicit("control") or self._control()
        if self._check_encoding() and needs_socket:
            self._check_length(self.control)

    def _explicit(self, name: str) -> Path | None:
        """Return a configured path with ``{id}`` and ``~`` expanded, or None if it is not set."""
        text = self._settings.get(name)
        if text is None:
            return None
        for placeholder in _PLACEHOLDER.findall(text):
            if placeholder != "{id}":
                message = f"unknown placeholder {shown(placeholder)}; only {{id}} is supported"
                self.faults.append(ValidationIssue((name,), message, usable=True))
        text = text.replace("{id}", self._id)
        if text == "~" or text.startswith("~/"):
            return self._home(name) / text[1:].lstrip("/")
        return Path(os.path.normpath(self._base / text))

    def _state_dir(self) -> Path:
        if self._user == 0:
            return Path("/var/lib/flip", self._id)
        base = _absolute(self._environ, "XDG_STATE_HOME")
        return (base or self._home("state_dir") / ".local/state") / "flip" / self._id

    def _control(self) -> Path:
        run = run_directory(self._environ, self._user)
        return run / f"{self._id}.sock" if run else self.state_dir / "control.sock"

    def _check_encoding(self) -> bool:
        """Add a fault and return False if the locale cannot encode a path, as "köln" in ASCII."""
        for name in ("hook_dir", "state_dir", "control"):
            path = getattr(self, name)
            try:
                os.fsencode(path or "")
            except UnicodeEncodeError as error:
                message = (
                    f"{shown(str(path))} cannot be encoded in {error.encoding}, this locale's file"
                    " name encoding; set LC_ALL=C.UTF-8 or PYTHONUTF8=1"
                )
                self.faults.append(ValidationIssue((name,), message))
                return False
        return True

    def _check_length(self, control: Path) -> None:
        length = len(os.fsencode(control))
        if length > LONGEST_SOCKET:
            remedy = "shorten it" if "control" in self._settings else "set a shorter path"
            message = (
                f"{shown(str(control))} is {length} bytes long, but a UNIX socket path is limited"
                f" to {LONGEST_SOCKET}; {remedy}"
            )
            self.faults.append(ValidationIssue(("control",), message))

    def _home(self, name: str) -> Path:
        """Return the user's home directory; if there is none, add a fault for setting `name`."""
        home = _absolute(self._environ, "HOME")
        if home is not None:
            return home
        try:
            return Path(pwd.getpwuid(self._user).pw_dir)
        except KeyError:
            message = f"user {self._user} has no home directory; specify an absolute path"
            self.faults.append(ValidationIssue((name,), message))
            return self._base


def default_file() -> Path:
    """Return the default configuration file: ./flip.json if it exists, else `SYSTEM_FILE`."""
    local = Path(SYSTEM_FILE.name)
    return local if os.path.lexists(local) else SYSTEM_FILE


def run_directory(environ: Mapping[str, str], user: int) -> Path | None:
    """Return the default directory for a user's control sockets.

    Return None if the user has no runtime directory; each socket is then in its node's `state_dir`.
    """
    run = _absolute(environ, "XDG_RUNTIME_DIR")
    if user == 0:
        run = Path("/run" if sys.platform == "linux" else "/var/run")
    return run / "flip" if run else None


def _absolute(environ: Mapping[str, str], variable: str) -> Path | None:
    path = environ.get(variable, "")
    # The XDG specification requires relative paths to be ignored.
    return Path(path) if path.startswith("/") else None
