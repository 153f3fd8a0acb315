"""Generate the manual pages and shell completions: ``python tools/manuals.py DIRECTORY``.

They are derived from the argument parser and the declarations of the settings. This needs the
libraries in debian/build-requirements.txt, and the program lowdown.
"""

from __future__ import annotations

import argparse
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import shtab
from argparse_manpage.compat import get_reproducible_date
from argparse_manpage.manpage import Manpage

import flip
from flip.cli import command_line
from flip.config.reference import reference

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
    text = reference().partition("-->")[2]
    text = re.sub(r"(?:^\|.*\n)+", definitions, text, flags=re.M)
    text = re.sub(r"\[([^\]]+)\]\([^)]+\)", r"*\1*", text)  # links to pages of the manual
    text = re.sub(r"^## (.*)", lambda title: f"# {title[1].upper()}", text, flags=re.M)
    page = (
        f"# NAME\n\nflip.json - configuration of a flip cluster\n\n# DESCRIPTION\n{text}\n"
        f"# SEE ALSO\n\n**flip**(1), and the manual in *{MANUAL}*.\n"
    )
    header = {
        "title": "FLIP.JSON",
        "section": "5",
        "date": get_reproducible_date(),
        "source": f"flip {flip.__version__}",
        "volume": "flip manual",
    }
    options = [f"-M{name}={value}" for name, value in header.items()]
    command = ["lowdown", "-s", "-Tman", "--out-no-smarty", "--parse-no-autolink", *options]
    return subprocess.check_output(command, input=page, encoding="utf-8")


def main(directory: Path) -> None:
    """Write all files."""
    for name, text in {
        "flip.1": command_page(),
        "flip.json.5": configuration_page(),
        "bash/flip": completion("bash"),
        "zsh/_flip": completion("zsh"),
    }.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text, encoding="utf-8")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
