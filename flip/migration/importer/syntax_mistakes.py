"""Recognizes text which shows that a file is not the one that the daemon runs with.

Examples are merge markers, unfilled templates and placeholders. keepalived logs such text and
continues with whatever is left, which an import must not do. The module also masks passwords, so
that no message can show them. The parsers call it for each file and line.
"""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Callable, Iterator

from flip.migration.importer.source import UNDECODABLE, ImportRefused, Location
from flip.migration.importer.syntax_scripts import SCRIPT_KEYWORD

NAME = r"[A-Za-z_][A-Za-z0-9_]*"  # of a variable

PASSWORD_SIZE = 8  # bytes of an auth_pass that keepalived uses

_FILL_IN_ADVICE = "fill it in, or import the file that the daemon runs with"

# <<<<<<<, >>>>>>> or ||||||| at the start of a line.
_MERGE_MARKER = re.compile(r"^(?:<{7}|>{7}|\|{7})(?: |$)", re.MULTILINE)
# {{ vip }}, {% if master %} or <%= @vip %>. The end is optional, so that long tags match too.
_TEMPLATE = re.compile(r"\{\{[^}]{0,80}\}{0,2}|\{%[^%]{0,80}(?:%\})?|<%[-= \t][^%]{0,80}(?:%>)?")
_CONTAINER_TOOL = re.compile(r"\b(?:docker|podman|nerdctl|crictl|kubectl)\b")
# The start of a tag that container tools take: {{.State}}, {{json .State}}, {{else}} or {{end}}.
_GO_TEMPLATE = re.compile(r"\{\{-? ?(?:(?:\w+ )*\(?\.|end\b|else\b)")
_AWK = re.compile(r"\b[gmn]?awk\b")
# A variable with optional filters, such as {{ vip | ipaddr }}, as opposed to awk's {{print}}.
_TEMPLATE_VALUE = re.compile(
    r"\{\{-? *(?!(?:print|printf|exit|next|getline)\b)[A-Za-z_.][\w.\[\]'\"]* *(?:\||-?\}\})"
)
_VARIABLE = re.compile(rf"\$\{{?({NAME})")  # $NAME or ${NAME
# A word such as 10.0.0.x, XXX, <address>, %NAME%, @NAME@ or __NAME__.
_PLACEHOLDER = re.compile(
    r"(?<![^ \t\"])(?:"  # at the start of the text, or after a blank or quote
    r"(?=[0-9.]{0,12}[xX])[0-9xX]{1,4}(?:\.[0-9xX]{1,4}){3}"  # four dotted parts with an x
    r"|[xX]{3,}"
    r"|<[A-Za-z][^<>@]{0,40}>"  # but not a mail address
    r"|%+[A-Z_]+%+|@[A-Za-z]\w*@|__[A-Z][A-Z_]*__"
    r")(?![^ \t\"/])"  # at the end of the text, or before a blank, quote or prefix length
)
# A line such as `notify "/bin/tell $1"`; the groups are the keyword and the program.
_SCRIPT = re.compile(rf"""(?<![^ \t{{}}])({SCRIPT_KEYWORD})[ \t]+["']?([^ \t"']*).*""")
# The { of a block that continues on the same line, but not that of ${NAME}.
_BLOCK_START = re.compile(r"(?<!\$)\{(?=[ \t])")
_QUOTED = re.compile(r'"[^"]*"')
# Characters outside ASCII that look like a blank, a quote, # or a brace, or are invisible.
_LOOKALIKE = re.compile(r"[^\S \t\f\v]|[\u200b\ufeff\u2018\u2019\u201c\u201d\uff03\uff5b\uff5d]")
# Keywords whose values are never imported, and may look like anything.
_FREE_TEXT = re.compile(r"smtp_\w+|notification_email\w*|regex|path|digest")
# A password with its keyword. The first two alternatives have no groups: they only consume text in
# which such a keyword means nothing. `(?<![^ \t{}])` is the start of a word.
_PASSWORD = re.compile(
    r'"[^"]*"?'  # quoted text
    rf'|(?<![^ \t{{}}])(?:{SCRIPT_KEYWORD})[ \t](?:"[^"]*"?|[^{{}}"])*'  # a script's command
    # auth_pass and misspellings such as Auth-Password, or `password` at the start of a directive.
    r"|(?P<keyword>(?<![^ \t{}])(?i:auth[_-]?pass(?:word)?)|(?:^|(?<=\{))[ \t]*password)(?![\w-])"
    # The value ends with its line, or with a } that ends a word, and so closes a block.
    r'(?P<value>(?:"[^"]*"?|[^"}]|\}(?=[^ \t]))*)'
)
# `auth_pass "a b"` with the password in the first group, or `auth_pass ab` with it in the second.
_AUTH_PASS = re.compile(r'(?<![^ \t{}])auth_pass[ \t]+(?:"([^"]*)|([^ \t"{}]+))')
# The text between the unquoted braces of a value: `ab{cd` has the parts `ab` and `cd`.
_PASSWORD_PART = re.compile(r'(?:"[^"]*"?|[^"{} \t])(?:"[^"]*"?|[^"{}])*')


def refuse_merge_markers(text: str, path: str) -> None:
    """Refuse the text of a file if it contains an unresolved merge.

    :raises ImportRefused: at the first marker.
    """
    if marker := _MERGE_MARKER.search(text):
        raise ImportRefused.at(
            Location(path, text.count("\n", 0, marker.start()) + 1),
            f"{marker[0].strip()} marks an unresolved merge, so settings appear twice; "
            "resolve the conflict",
        )


def without_passwords(text: str) -> str:
    """Replace the passwords in a line of keepalived.conf, so that no later step can show them.

    Braces outside double quotes are kept, because keepalived reads them as blocks even there::

        auth_pass s3cret               auth_pass ...
        { auth_pass "a b" }            { auth_pass ...}
        auth_pass ab{cd                auth_pass ...{...
        notify "/bin/x auth_pass y"    unchanged, because this is a script's argument
    """

    def masked(match: re.Match[str]) -> str:
        if match["keyword"] is None:  # quoted text or a script's command
            return match[0]
        return f"{match['keyword']} {_PASSWORD_PART.sub('...', match['value']).lstrip()}"

    return _PASSWORD.sub(masked, text)


def password_hash(text: str) -> int | None:
    """Return a number by which this process can compare the `auth_pass` of a line, if any."""
    match = _AUTH_PASS.search(text)
    if match is None:
        return None
    quoted, bare = match.groups()
    password = quoted or bare
    return hash(password.encode()[:PASSWORD_SIZE]) if password else None


def template_mistakes(text: str) -> Iterator[str]:
    """Describe the Jinja, Go and ERB template tags in a line."""
    takes_go_templates = _CONTAINER_TOOL.search(text)  # as in `docker inspect -f {{.State}}`
    awk = _AWK.search(text)
    for tag in _TEMPLATE.finditer(text):
        if takes_go_templates and _GO_TEMPLATE.match(tag[0]):
            continue
        may_be_awk_blocks = awk and awk.end() < tag.start() and tag[0].startswith("{{")
        if may_be_awk_blocks and not _TEMPLATE_VALUE.match(tag[0]):
            continue  # as in `awk '{{print $1}}'`
        yield f"{tag[0]} is an unfilled template; {_FILL_IN_ADVICE}"


def line_mistakes(text: str, is_defined: Callable[[str], bool]) -> Iterator[str]:
    """Describe what is wrong with a line of keepalived.conf, after variable substitution.

    :param is_defined: tells whether a variable has a value.
    """
    if UNDECODABLE in text:
        yield "text outside a comment is not valid UTF-8; save the file as UTF-8"
    if lookalike := _LOOKALIKE.search(_QUOTED.sub("", text)):
        character = f"U+{ord(lookalike[0]):04X} {unicodedata.name(lookalike[0], '')}".strip()
        yield f"keepalived reads {character} as part of a word; retype the line in ASCII"
    before_backslash = text.removesuffix("\\").rstrip()
    ends_with_value = before_backslash != "" and not before_backslash.endswith(("{", "}"))
    if text.endswith("\\") and ends_with_value:
        yield (
            "the line or its comment ends with a backslash, which keepalived appends to the last "
            "value; remove it, and write the directive on one line"
        )
    if tags := list(template_mistakes(text)):
        yield from tags
        return
    yield from _unfilled_values(text, is_defined)


def _unfilled_values(text: str, is_defined: Callable[[str], bool]) -> Iterator[str]:
    """Describe the variables and placeholders that remain in a line."""
    without_arguments = _SCRIPT.sub(_program_only, text)
    for statement in _BLOCK_START.split(without_arguments):
        keyword = next(iter(statement.split()), "")
        # Free text is exempt, except for a ${NAME}, whose braces keepalived reads as a block.
        if _FREE_TEXT.fullmatch(keyword) and "${" not in statement:
            continue
        for name in dict.fromkeys(_VARIABLE.findall(statement)):
            yield _variable_mistake(name, is_defined(name))
        if keyword != "router_id":  # its value may look like a placeholder
            for placeholder in _PLACEHOLDER.findall(statement):
                yield f"{placeholder} is a placeholder; {_FILL_IN_ADVICE}"


def _program_only(script: re.Match[str]) -> str:
    """Drop a script's arguments, which may be meant for a shell.

    A `${NAME}` outside double quotes is kept, because keepalived reads its braces as a block.
    """
    braced = re.findall(rf"\$\{{{NAME}", _QUOTED.sub("", script[0]))
    keyword, program = script.groups()
    return " ".join((keyword, program, *braced))


def _variable_mistake(name: str, defined: bool) -> str:
    if defined:
        return (
            f"keepalived does not replace ${name} here; write ${{{name}}}, "
            "and last in its line if the value has several lines"
        )
    return f"${name} is not defined; {_FILL_IN_ADVICE}"
