"""Keys that are no secret: out of documents, or texts that something was to replace."""

from __future__ import annotations

import re

# Those in flip's own pages and samples.
PUBLISHED = (
    "secret",
    "a line that flip keygen prints",
    "a line of flip keygen",
    "replace this by a line of flip keygen",
)
FEW = 6  # different characters; chance leaves at least twice as many in 32 bytes of base64

_RANDOM = re.compile(r"[A-Za-z0-9+/]{43}=")  # what flip keygen prints
# What people write who mean to come back to it.
_LATER = re.compile(
    r"(please )?(change|replace|insert|enter|put|paste|set|add|your|my|the|some|super|very)?"
    r"( ?(this|it|me|a|an|the|your|my|own|here|with|by|top|very|super|long|new|real|random|strong"
    r"|shared|cluster|flip|default|example|sample|test|dummy|secret|key|keygen|password|passphrase"
    r"|passwd|pass|phrase|token|to|do|placeholder|demo|value|string|text|now|later|please))+"
)


def everybody_knows(key: str) -> str | None:
    """Why a key is no secret, without a word of it; None when nothing speaks against it."""
    if key in PUBLISHED:
        return "it stands in flip's documents"
    if len(set(key)) < min(FEW, len(key)):
        return "it repeats a few characters"
    if _RANDOM.fullmatch(key):
        return None
    if placeholder(key) == key:
        return "it is a variable or a mark that nothing has filled in"
    if _LATER.fullmatch(re.sub(r"[\W\d_]+", " ", key).strip().lower()):
        return "it says what is to stand there"
    if re.match(r"(file:|~?/|\./|\.\./)\S+$", key):
        return "it is a path, and flip reads no file for it"
    return None


_VARIABLE = r"\$\w+|\$\{[^}]*\}|\$\([^)]*\)|\{\{.*?\}\}|\{%.*?%\}|<[A-Za-z][\w .-]*>|%[A-Za-z]\w+%"
_WITHIN = re.compile(_VARIABLE)
_LINE_OF_X = re.compile(r"x{3,}([.:-]x{2,})*", re.IGNORECASE)


def placeholder(text: str) -> str | None:
    """The variable or the mark in a text that nothing has filled in."""
    found = _WITHIN.search(text) or _LINE_OF_X.fullmatch(text)
    return found.group() if found else None
