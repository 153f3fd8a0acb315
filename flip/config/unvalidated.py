"""A node's ID and paths, from a document that has not been validated.

Commands find a running node with this module, so it must not import the validation rules.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from flip.config.identity import UnidentifiedHost, identify
from flip.config.locations import is_text
from flip.config.parsing.document import Document
from flip.config.paths import Paths


def servers_of(value: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the `servers` of a document that has not been validated."""
    servers = value.get("servers")
    return servers if isinstance(servers, dict) else {}


def stated_id(value: Mapping[str, Any], id: str | None, environ: Mapping[str, str]) -> object:
    """Return the ID from the command line, the environment or the document; None if none has it."""
    # The same precedence as in `flip.config.loading._own_id`.
    return id or environ.get("FLIP_ID") or value.get("id")


def locate(
    path: Path | str,
    document: Document,
    id: str | None,
    environ: Mapping[str, str] = os.environ,
    user: int | None = None,
    *,
    needs_socket: bool = True,
) -> tuple[str, Paths] | None:
    """Return a node's ID and paths, ignoring errors in the other settings.

    Return None if the ID is unknown or one of the paths is invalid.

    :param user: the numeric ID of the user that runs the node; by default, that of this process.
    :param needs_socket: see `Paths`.
    """
    value = document.value
    me = stated_id(value, id, environ)
    if me is None:
        with suppress(UnidentifiedHost):
            me = identify(servers_of(value))
    settings = {name: value[name] for name in ("state_dir", "control") if name in value}
    # The ID becomes a part of the paths.
    if not all(_is_path(text) for text in (me, *settings.values())):
        return None
    user = os.geteuid() if user is None else user
    base = Path(os.path.abspath(path)).parent
    paths = Paths(settings, str(me), base, environ, user, needs_socket=needs_socket)
    return None if paths.faults else (str(me), paths)


def _is_path(value: object) -> bool:
    return isinstance(value, str) and value != "" and "\0" not in value and is_text(value)
