"""The code blocks of the manual, and the procedures in it that `make test-hosts` follows."""

import re
from textwrap import dedent
from typing import NamedTuple

from tests.support.checkout import ROOT

DOCS = ROOT / "docs"
BLOCK = re.compile(r"^```\w*\n(?P<fenced>(?s:.*?))^```$|(?<=\n\n)(?P<indented>(?: {4}.*\n)+)", re.M)
HEADING = re.compile(r"^(?=##+ )", re.M)


def blocks(page, heading):
    """Return the code blocks, without output, of the only section whose heading has some words."""
    sections = HEADING.split((DOCS / page).read_text())[1:]
    found = [one for one in sections if heading in one.partition("\n")[0]]
    assert len(found) == 1, f"{page} has {len(found)} headings with {heading!r}"
    code = (one for one in BLOCK.finditer(found[0]) if not one[0].startswith("```text"))
    return [one["fenced"] or dedent(one["indented"]) for one in code]


class QuickStart(NamedTuple):
    """The commands of the README's quick start, and the option that it adds for a third host."""

    install: str
    init: str
    start: str
    status: str
    stop_proxy: str
    start_proxy: str
    third_node: str


def quick_start():
    """Return the quick start. Its last block, the alternative with pip, has scenarios elsewhere."""
    install, create, try_out, _pip = blocks("../README.md", "Quick start")
    init, _, start = create.rstrip().rpartition("\n")
    (third_node,) = re.findall(r"`(--node .*?)`", (DOCS.parent / "README.md").read_text())
    return QuickStart(install, init, start, *try_out.splitlines(), third_node)


class Procedure(NamedTuple):
    """The commands of a section.

    :ivar steps: a part of each command. A scenario knows by it where the command is to run.
    """

    page: str
    heading: str
    steps: tuple[str, ...]

    def commands(self):
        """Return the command lines as they are printed, and assert that they are the `steps`."""
        lines = "".join(blocks(self.page, self.heading)).splitlines()
        same = len(lines) == len(self.steps) and all(
            map(str.__contains__, lines, self.steps, strict=True)
        )
        assert same, f"{self.page}, {self.heading}: the scenario expects {self.steps}, not {lines}"
        return lines


SECURITY, RECOVERY, CHANGES, MAINTENANCE, UPGRADING = (
    f"operations/{name}.md"
    for name in ("security", "disaster-recovery", "reconfiguration", "maintenance", "upgrading")
)
START = "systemctl enable --now flip"
SAVE = "flip config --save"

STORE_KEY = Procedure(SECURITY, "Store the key", ("flip keygen", "ssh root@web2"))
ROTATE_KEY = Procedure(SECURITY, "Rotate the key", ("--rotate", "--save", "--drop"))
REPLACE_HOST = Procedure(
    RECOVERY, "Replace a host", ("flip invite web2", START, SAVE, "tar", START)
)
LOSE_MAJORITY = Procedure(
    RECOVERY,
    "Two of three nodes are lost",
    ("confirm-down web2 web3", "status", "flip edit", "health"),
)
RESTORE = Procedure(
    RECOVERY, "Backup and restore", ("flip config", "install", "--save", "flip allow", START)
)
ADD_NODE = Procedure(CHANGES, "Add a node", ("flip invite web3", START, SAVE))
CHANGE_ADDRESS = Procedure(CHANGES, "Change an address", ("flip edit", SAVE))
RENAME_NODE = Procedure(
    CHANGES, "Rename a node", (SAVE, "remove web2", "stop", "$EDITOR", "apply", "start", SAVE)
)
REMOVE_NODE = Procedure(CHANGES, "Remove a node", ("server remove web3", "systemctl disable", SAVE))
PATCH_HOST = Procedure(
    MAINTENANCE,
    "Patch or reboot a host",
    ("health", "plan --down web1", "flip drain --wait", "flip undrain", "health"),
)
SHUT_DOWN = Procedure(
    MAINTENANCE,
    "Shut down the whole cluster",
    ("poweroff", "flip disable service", "poweroff", "flip enable service"),
)
UPGRADE = Procedure(MAINTENANCE, "Upgrade flip", ("apt install", "health"))
DOWNGRADE = Procedure(UPGRADING, "Downgrade to", ("apt install", "health"))
UPGRADE_STOPPED = Procedure(
    UPGRADING, "Upgrade a stopped cluster", ("disable --now", "apt install", START)
)

INSTALLATION = "start/install.md"
PIP_INSTALL = Procedure(INSTALLATION, "Install with pip", ("-m venv", "pip install", "flip setup"))
GET_PYTHON = Procedure(INSTALLATION, "Get Python", ("make python", "cp ", "ln "))
PIP_UPGRADE = Procedure(INSTALLATION, "Upgrade with pip", ("&& flip restart", "health"))
PIP_TO_PACKAGE = Procedure(
    INSTALLATION,
    "Move from pip to the package",
    ("flip drain", "disable", "rm ", "rm ", "apt install", START, "undrain", "health", "rm -r"),
)
PIP_TO_NEW_PYTHON = Procedure(
    INSTALLATION,
    "Move to a new environment",
    (
        "-m venv",
        "pip install",
        "flip drain",
        "stop",
        "setup",
        "start",
        "undrain",
        "health",
        "rm -r",
    ),
)

MIGRATION = "guides/migration.md"
IMPORT = Procedure(MIGRATION, "Import", ("flip import",))
CUT_OVER = Procedure(MIGRATION, "Cut over", ("flip cutover --from",))
