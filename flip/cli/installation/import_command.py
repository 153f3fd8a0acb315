"""``flip import``: convert the configuration of keepalived or vippy."""

from __future__ import annotations

import argparse
import shutil
import sys
from typing import Any
lazy from pathlib import Path

from flip.base.container import Remedy
from flip.cli.arguments import invalid
from flip.cli.help_text import add_command
from flip.cli.installation import init, init_permissions
from flip.cli.installation.keygen import new_key
from flip.cli.installation.private_files import print_secret
from flip.config import paths
from flip.errors import UnusableOption
lazy from flip.cli.installation.import_settings import ImportedCluster, convert
lazy from flip.cli.installation.init_settings import KEY_FILE, commented
lazy from flip.migration.importer import report
lazy from flip.migration.importer.source import ImportRefused

REPORT = "import-report.txt"
NARROWEST = 60  # columns of the report on a terminal


def add(subparsers: Any) -> None:
    parser = add_command(
        subparsers,
        "import",
        help="convert the configuration of keepalived or vippy",
        description=f"Write flip.json, flip.key and {REPORT} from the keepalived.conf or vippy.conf"
        " of one node or of all, and print the command that writes the configuration on the other"
        " hosts. That command contains the cluster key: keep it secret. Nothing in the files is"
        " executed, and existing files are never overwritten.",
        notes=[
            "exit status: 0 the files are in place, and the report says what is left to do; 1 they"
            " cannot be written; 2 invalid input"
        ],
        examples=[
            "flip import a.conf b.conf --node a=10.0.0.1 --node b=10.0.0.2 --dry-run",
            "flip import /etc/keepalived/keepalived.conf --witness 192.0.2.254 --dry-run",
        ],
    )
    option = parser.add_argument
    option("files", nargs="+", metavar="FILE", help="a node's configuration file")
    option(
        "--node",
        action="append",
        metavar="ID=IP",
        help="a host that runs keepalived or vippy; repeat for each, in the order of the files"
        " (default: the unicast addresses in the files)",
    )
    option(
        "--witness",
        action="append",
        metavar="IP",
        help="tiebreaker for two nodes, such as their gateway; can be repeated",
    )
    option(
        "--arbiter",
        action="append",
        metavar="ID=IP",
        help="an additional node that only votes; can be repeated",
    )
    option(
        "--units",
        action="store_true",
        help="replace notify scripts that only start and stop systemd units, and allow these units",
    )
    option("--vip-first", action="store_true", help=argparse.SUPPRESS)  # --units implies it
    option(
        "--script-users",
        action="store_true",
        help="run scripts as the user that they had, root included; this lifts the sandbox, so that"
        " anyone who has the cluster key can run commands as root on the nodes",
    )
    init.add_port(parser)
    init.add_directory(parser)
    option(
        "--dry-run",
        action="store_true",
        help="print the configuration and the report, and write nothing",
    )
    parser.set_defaults(run=run)


def run(args: argparse.Namespace) -> int:
    file = args.directory / paths.SYSTEM_FILE.name
    key_file = file.with_name(KEY_FILE)
    report_file = file.with_name(REPORT)
    try:
        cluster = convert(args, file)
    except UnusableOption as error:
        return invalid("import", error.details)
    except ImportRefused as error:
        return invalid("import", error)
    text = commented(cluster.settings, cluster.comments)
    if args.dry_run:
        print(text, report.full(cluster.conversion), sep="\n", end="")
    if cluster.unsafe:
        return invalid("import", ImportRefused(cluster.unsafe))
    if args.dry_run:
        return 0
    key = init.earlier_key(key_file, file, text) or new_key()
    files = {file: text, key_file: f"{key}\n", report_file: report.full(cluster.conversion)}
    init.write(cluster.config, files)
    _print_summary(cluster, file, report_file)
    needs_script_users = any(program.user for program in cluster.conversion.programs)
    if args.script_users and not needs_script_users:
        print("No script needs --script-users, so flip keeps its sandbox.", file=sys.stderr)
    if others := [id for id in cluster.settings["servers"] if id != cluster.here]:
        hosts = ", ".join(others)
        print(f"\nRun this on {hosts}{Remedy.INVITED} (it contains the key):", file=sys.stderr)
        # If this host is no node, --directory says nothing about the directory on the nodes.
        directory = args.directory if cluster.here else paths.SYSTEM_FILE.parent
        line = init.command(
            directory, cluster.settings, key, cluster.comments, script_users=needs_script_users
        )
        print_secret(line)
    if cluster.here:
        init.print_port_advice(cluster.config, for_cutover=True)
        init_permissions.allow_service(cluster.config)
    print(f"\n{init.migration_advice(file)}", file=sys.stderr)
    return 0


def _print_summary(cluster: ImportedCluster, file: Path, report_file: Path) -> None:
    """Print what was converted and written; standard output is kept for the command line."""
    width = min(max(shutil.get_terminal_size().columns, NARROWEST), report.WIDTH)
    print(report.summary(cluster.conversion, width), file=sys.stderr)
    role = f"this host as node {cluster.here}" if cluster.here else "other hosts, not this one"
    print(f"{file} and {KEY_FILE} configure {role}.", file=sys.stderr)
    print(f"{report_file} repeats this, and accounts for every directive.", file=sys.stderr)
