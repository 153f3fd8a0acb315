"""The credentials in the environment and in the private file, and keeping them out of messages."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Mapping
from pathlib import Path
from urllib.parse import quote

from flip.errors import CloudError

FILE = "cloud.env"  # beside the configuration file
MAX_SIZE = 65536  # bytes
PREFIXES = {"aws": "AWS_", "hetzner": "HCLOUD_", "openstack": "OS_"}  # of an SDK's variables
SHORTEST_SECRET = 4  # characters; a shorter value would hide parts of ordinary words
LONGEST_MESSAGE = 300  # characters

_SECRET_NAME = re.compile("TOKEN|SECRET|PASSWORD|PASSCODE|KEY")
_ASSIGNMENT = re.compile(r"(?:export\s+)?([A-Za-z_][A-Za-z0-9_]*)\s*=([^\0]*)")
_PIECE = re.compile(r"""'([^']*)'|"((?:[^"\\]|\\.)*)"|\\(.)|([^\s'"\\])""")
_QUOTED = re.compile(rf"\s*((?:{_PIECE.pattern})+)(?:\s+#.*)?")
_LOGIN = re.compile(r"(?:\w+://)?[^:\s]*:(\S+)@")  # with the password, as of a proxy
_URL_DELIMITER = re.compile("[/?#@:]")
_USER_IN_URL = re.compile(r"(?<=://)[^/\s]*@")


def is_credential(variable: str, api: str | None) -> bool:
    """Return whether a variable of the environment has a secret for a cloud's SDK."""
    is_of_sdk = api is not None and variable.startswith(PREFIXES[api])
    return is_of_sdk and bool(_SECRET_NAME.search(variable))


def read_variables(path: Path) -> dict[str, str]:
    """Return the variables in a private file; none if it does not exist.

    :raises CloudError: it is unusable.
    """
    try:
        # Without the flag, a named pipe would wait for a writer.
        with open(os.open(path, os.O_RDONLY | os.O_NONBLOCK), "rb", buffering=0) as stream:
            content = stream.read(MAX_SIZE + 1) or b""
        if len(content) > MAX_SIZE:
            raise CloudError(f"{path} has more than {MAX_SIZE} bytes", is_lasting=True)
        text = content.decode("utf-8-sig")
    except FileNotFoundError:
        return {}
    except OSError as error:
        problem = f"cannot read {path}: {error.strerror}"
        if isinstance(error, PermissionError):
            problem += f"; run: chgrp flip {path} && chmod 640 {path}"
        raise CloudError(problem, is_lasting=True) from None
    except UnicodeDecodeError:
        raise CloudError(f"{path} is not UTF-8 text", is_lasting=True) from None
    return parse_variables(text, str(path))


def parse_variables(text: str, source: str) -> dict[str, str]:
    """Parse lines of NAME=VALUE, with a shell's quotes, comments and `export`; nothing is expanded.

    :raises CloudError: a line is invalid. It is not quoted, because it may have a secret.
    """
    variables = {}
    for number, line in enumerate(map(str.strip, text.splitlines()), 1):
        if not line or line.startswith("#"):
            continue
        assignment = _ASSIGNMENT.fullmatch(line)
        value = _value(assignment[2]) if assignment else None
        if assignment is None or value is None:
            raise CloudError(f"{source}, line {number}: expected NAME=VALUE", is_lasting=True)
        variables[assignment[1]] = value
    return variables


def _value(written: str) -> str | None:
    """Return a value without its quotes and its comment; None if it is invalid."""
    if not written.lstrip().startswith(("'", '"')):
        return re.split(r"\s#", written)[0].strip()
    quoted = _QUOTED.fullmatch(written)
    return quoted and _PIECE.sub(_unquote, quoted[1])


def _unquote(piece: re.Match[str]) -> str:
    """Do what a shell does; `shlex` would keep the backslash of an escaped dollar sign."""
    text = "".join(piece.groups(""))
    return re.sub(r'\\([$`"\\])', r"\1", text) if piece[0].startswith('"') else text


def secrets_in(environ: Mapping[str, str], api: str | None, private: Iterable[str]) -> list[str]:
    """Return the values that no message may have.

    :param private: the variables from the private file. For a program, any of them may be secret.
    """
    if api is None:
        secrets = [environ[name] for name in private]
    else:
        secrets = [value for name, value in environ.items() if is_credential(name, api)]
    for login in filter(None, map(_LOGIN.match, environ.values())):
        secrets += _URL_DELIMITER.split(login[1])  # a parser quotes the part that it has read
    return secrets


def public_text(text: str, secrets: Iterable[str]) -> str:
    """Return an error as one short line without secrets."""
    words = {word for secret in secrets for word in secret.split() if len(word) >= SHORTEST_SECRET}
    words |= {quote(word, safe="", errors="replace") for word in words}
    for word in sorted(words, key=len, reverse=True):
        text = text.replace(word, "(hidden)")
    line = " ".join(_USER_IN_URL.sub("", text).split())
    return "".join(filter(str.isprintable, line))[:LONGEST_MESSAGE]
