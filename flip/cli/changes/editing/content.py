"""The text of the copy, and the validation of what the user has made of it.

The copy omits the key and the `disabled` flags. They have their own commands, and a proposal always
has their latest values.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from pathlib import Path

from flip.cluster.consensus.revision import local, shared
from flip.config.changes.canonical import Values
from flip.config.changes.disabled import DISABLED, describe_kept, flags_of, with_flags
from flip.config.loading import from_document, read_document
from flip.config.locations import JsonPath, ValidationIssue, printable
from flip.config.ordering import ordered
from flip.config.parsing.document import Document
from flip.config.parsing.encoding import comment_spans, decode
from flip.config.parsing.formatting import format_value
from flip.config.unvalidated import servers_of
from flip.errors import ConfigError

INSTRUCTIONS = (
    "Save and quit to preview your changes; an empty file discards them.",
    "Times are in milliseconds. Comments are not committed.",
    "The key and node-local settings, such as notify, are not edited here.",
)
NODE_LOCAL = "is node-local; remove it here, set it in each node's file, and run 'flip reload'"
KEY = "is not edited here; remove it, and use 'flip key --rotate'"


def editable(file: Values) -> Values:
    """Return the settings of a committed configuration that the copy shows."""
    without_flags = with_flags(file, dict.fromkeys(flags_of(file)))
    return {name: value for name, value in without_flags.items() if name != "key"}


def completed(settings: Values, committed: Values) -> Values:
    """Return settings with what `editable` omits; the node itself keeps a system disabled."""
    flags = flags_of(committed)
    enabled = {name: False for name in flags_of(settings) if flags.get(name) is False}
    return {**with_flags(settings, enabled), "key": committed["key"]}


def text_of(settings: Values, committed: Values, notes: Iterable[str] = ()) -> str:
    """Format settings as a copy, below the instructions and the lines of `notes`."""
    header = "".join(f"// {printable(line)}\n" for line in (*INSTRUCTIONS, *notes))
    comments: dict[JsonPath, str] = {
        ("cluster", "system", name): describe_kept(name)
        for name, is_disabled in flags_of(committed).items()
        if is_disabled
    }
    expanded = [("servers",), *(("cluster", "system", name) for name in flags_of(settings))]
    body = format_value(ordered(dict(settings)), comments=comments, expanded=expanded)
    return f"{header}{body}\n"


def load_copy(path: Path, committed: Values) -> Values:
    """Return the valid settings of a copy.

    :raises ConfigError: it is invalid, or has a setting that this command does not change.
    """
    document = read_document(path)
    typed = document.value
    issues = [ValidationIssue((name,), NODE_LOCAL) for name in local(typed)]
    if "key" in typed and "key_file" not in typed:  # reading a key file also sets "key"
        issues.append(ValidationIssue(("key",), KEY, usable=True))
    if "cluster" not in typed:
        issues.append(ValidationIssue(("cluster",), "missing; it must list the systems"))
    settings = shared(typed)
    with_key = settings | {"key": committed["key"]}
    complete = Document(with_key, (*issues, *document.faults))
    from_document(path, complete, next(iter(servers_of(typed)), None), {}, needs_socket=False)
    if switches := tuple(issue.problem for issue in _switches(settings, committed)):
        raise ConfigError(str(path), switches)
    return settings


def comments_in(content: bytes) -> set[str]:
    """Return the comments of a parsable file."""
    text = decode(content)
    return {text[start:end].rstrip() for start, end in comment_spans(text)}


def _switches(settings: Values, committed: Values) -> Iterator[ValidationIssue]:
    """Yield an error for each existing system that the copy would disable or enable."""
    current = flags_of(committed)
    for name, flag in flags_of(settings).items():
        if flag is not None and name in current and flag != bool(current[name]):
            command = f"flip {'disable' if flag else 'enable'} {name}"
            message = f"is not edited here; remove it, and use '{command}'"
            yield ValidationIssue(("cluster", "system", name, DISABLED), message)
