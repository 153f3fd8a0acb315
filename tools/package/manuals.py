"""The manual pages and shell completions of the packages.

They are derived from the argument parser and the declarations of the settings. This needs the
libraries in packaging/build-requirements.txt.
"""

from __future__ import annotations

import argparse
import re
from collections.abc import Iterator
from pathlib import Path

import shtab
from argparse_manpage.compat import get_reproducible_date
from argparse_manpage.manpage import Manpage
from docutils.core import publish_string
from myst_parser.parsers.docutils_ import Parser

import flip
from flip.cli import command_line
from flip.cli.manual.entries import SETTINGS_PAGE
from flip.cli.manual.pages import read_page

MANUAL = "/usr/share/doc/flip-ha/docs"
FILES = """\
.TP
.I /etc/flip/flip.json
The configuration, which is the same on every host.
.TP
.I /etc/flip/flip.key
The cluster key.
.TP
.I /var/lib/flip/ID
The state of a node.
.TP
.I /run/flip/ID.sock
The control socket of a node."""
SEE_ALSO = f".BR flip.json (5),\n.BR systemctl (1),\nand the manual in\n.IR {MANUAL} ."
# From here on, shtab's script registers its function. The files in completion/ replace that part.
REGISTRATION = {"bash": "complete -o", "zsh": "typeset -A opt_args"}


def parsers(parser: argparse.ArgumentParser) -> Iterator[argparse.ArgumentParser]:
    """Yield a parser and those of all its commands."""
    yield parser
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            for command in action.choices.values():
                yield from parsers(command)


def visible_commands() -> argparse.ArgumentParser:
    """Return flip's parser without hiding the list of commands, as ``--help`` does."""
    parser = command_line()
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            action.help = None
    return parser


def completion(shell: str) -> str:
    """Return the completion script for a shell."""
    root = visible_commands()
    for parser in parsers(root):
        # zsh shows the first line of the description next to a command.
        parser.description = parser.get_default("summary") or parser.description
        for action in parser._actions:
            if action.metavar in ("FILE", "PATH", "DIR", "DIRECTORY"):
                vars(action)["complete"] = shtab.FILE
            elif shell == "zsh" and not action.option_strings and not action.choices:
                # In the place of an argument without an action, zsh would not offer options.
                vars(action)["complete"] = {"zsh": "( )"}
    script: str = shtab.complete(root, shell)
    names = Path(__file__).with_name("completion") / f"names.{shell}"
    return script[: script.rindex(REGISTRATION[shell])] + names.read_text(encoding="utf-8")


def paragraphs(text: str) -> str:
    """Convert help text to roff. Paragraphs with indented lines keep their layout."""
    return "\n.PP\n".join(
        f".nf\n{block}\n.fi" if "\n  " in block else block.replace("\n", " ")
        for block in text.strip().split("\n\n")
    )


def command_page() -> str:
    """Return flip(1)."""
    root = visible_commands()
    for parser in parsers(root):
        # argparse-manpage omits the epilogs of commands, which have exit statuses and examples.
        parser.description = paragraphs(f"{parser.description or ''}\n\n{parser.epilog or ''}")
        parser.epilog = None
    for group in root._action_groups:
        if group.title == "positional arguments":
            group.title = "commands"
    page = Manpage(root, format="single-commands-section")
    page.description = "high-availability failover for virtual IPs and other resources"
    page.source, page.manual = f"flip {flip.__version__}", "flip manual"
    page.add_section("files", "=", FILES)
    page.add_section("see also", "=", SEE_ALSO)
    return re.sub(r"(?m)^'", r"\\&'", str(page))  # roff reads a leading quote as a request


def definitions(table: re.Match[str]) -> str:
    """Convert a Markdown table to a definition list, which fits a terminal."""
    head, _, *rows = (line.strip("| ").split(" | ") for line in table[0].splitlines())
    entries = []
    for term, *details, text in rows:
        labelled = (
            f" {label.capitalize()}: {cell}."
            for label, cell in zip(head[1:], details, strict=False)
        )
        entries.append(f"{term}\n: {text}{''.join(labelled)}\n")
    return "\n".join(entries)


def configuration_page() -> str:
    """Return flip.json(5)."""
    text = read_page(SETTINGS_PAGE).partition("\n")[2]  # without the title
    text = re.sub(r"(?:^\|.*\n)+", definitions, text, flags=re.M)
    text = re.sub(r"\[([^\]]+)\]\([^)]+\)", r"*\1*", text)  # links to pages of the manual
    text = text.replace("\n#", "\n##")  # below the title and the subtitle
    page = (
        "# flip.json\n\n## configuration of a flip cluster\n\n"
        ":Manual section: 5\n:Manual group: flip manual\n"
        f":Date: {get_reproducible_date()}\n:Version: flip {flip.__version__}\n\n"
        f"### Description\n{text}\n"
        f"### See also\n\n**flip**(1), and the manual in *{MANUAL}*.\n"
    )
    settings = {"myst_enable_extensions": ["deflist", "fieldlist"], "halt_level": 2}
    roff: bytes = publish_string(
        page, parser=Parser(), writer="manpage", settings_overrides=settings
    )
    return roff.decode()
