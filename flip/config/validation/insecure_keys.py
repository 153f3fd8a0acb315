"""Detection of insecure cluster keys: published examples and placeholders."""

from __future__ import annotations

import re
from ipaddress import ip_address

from flip.config.values import Config

# The keys that appear in flip's documentation and sample files, or ever did.
PUBLISHED = (
    "secret",
    "a line that flip keygen prints",
    "a line of flip keygen",
    "replace this by a line of flip keygen",
    "replace with the output of flip keygen",
)
FEW = 6  # distinct characters; 32 random bytes in base64 have at least twice as many

_RANDOM = re.compile(r"[A-Za-z0-9+/]{43}=")  # the output format of `flip keygen`
# Placeholder phrases such as "change me" or "your secret here".
_PLACEHOLDER_PHRASE = re.compile(
    r"(please )?(change|replace|insert|enter|put|paste|set|add|your|my|the|some|super|very)?"
    r"( ?(this|it|me|a|an|the|your|my|own|here|with|by|top|very|super|long|new|real|random|strong"
    r"|shared|cluster|flip|default|example|sample|test|dummy|secret|key|keygen|password|passphrase"
    r"|passwd|pass|phrase|token|to|do|placeholder|demo|value|string|text|now|later|please))+"
)


def published_key_note(config: Config) -> str | None:
    """Return a notice if a node accepts a published key, unless all servers are on loopback."""
    published = [key for key in config.keys if key in PUBLISHED]
    if not published:
        return None
    if all(ip_address(server.ip).is_loopback for server in config.servers.values()):
        return None
    steps = "'flip key --save' on every host, and then 'flip key --drop'"
    if config.keys[0] in published:
        steps = f"'flip key --rotate', {steps}"
    return (
        "the cluster accepts a key from flip's documentation, so anyone who can reach a node can"
        f" run programs on it; run {steps}"
    )


def why_insecure(key: str) -> str | None:
    """Return the reason why a key is not secret, or None. The reason never quotes the key."""
    if key in PUBLISHED:
        return "it appears in flip's documentation"
    if len(set(key)) < min(FEW, len(key)):
        return "it has too few distinct characters"
    if _RANDOM.fullmatch(key):  # it could begin with "/", and so look like a path
        return None
    if placeholder(key) == key:
        return "it is an unexpanded variable or template marker"
    if _PLACEHOLDER_PHRASE.fullmatch(re.sub(r"[\W\d_]+", " ", key).strip().lower()):
        return "it is a placeholder phrase"
    if re.match(r"(file:|~?/|\./|\.\./)\S+$", key):
        return "it looks like a path, but is used literally (see key_file)"
    return None


# $NAME, ${...}, $(...), {{...}}, {%...%}, <name> or %NAME%
_VARIABLE = r"\$\w+|\$\{[^}]*\}|\$\([^)]*\)|\{\{.*?\}\}|\{%.*?%\}|<[A-Za-z][\w .-]*>|%[A-Za-z]\w+%"
_WITHIN = re.compile(_VARIABLE)
# Such as "xxxx" or "xxx.xxx.xxx.xxx".
_LINE_OF_X = re.compile(r"x{3,}([.:-]x{2,})*", re.IGNORECASE)


def placeholder(text: str) -> str | None:
    """Return the first unexpanded variable or template marker in `text`, or None."""
    found = _WITHIN.search(text) or _LINE_OF_X.fullmatch(text)
    return found.group() if found else None
