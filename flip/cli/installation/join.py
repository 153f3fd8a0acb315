"""``flip join``: write a new node's configuration from an invitation."""

from __future__ import annotations

import argparse
import json
import os
import shlex
import sys
from itertools import chain
from pathlib import Path
from typing import Any

from flip.base.container import Remedy, in_container
from flip.cli.arguments import invalid
from flip.cli.help_text import add_command
from flip.cli.installation import alert_secrets, guard_choice, invitation, open_port, private_files
from flip.cli.installation.init import start_advice
from flip.config import paths
from flip.config.loading import load
from flip.config.sections import key_file
from flip.config.values import Problem
from flip.errors import ConfigError, FlipError, UnusableOption
lazy from flip.cli.installation.check import service_warnings
lazy from flip.cluster.consensus.acceptor_store import AGREEMENT, read
lazy from flip.cluster.consensus.revision import decode
lazy from flip.node.service_check import tls_warnings
lazy from flip.process.programs.hooks import search_hooks

FAILED = 1
NAMING_FILES = ("notify", "http", "hook_dir")  # the settings that need files on this host
# An invitation has no systems, so this command cannot tell.
PERMISSIONS_ADVICE = (
    "If this node is to run units, or has a fence or script users, then run 'flip allow'.\n"
    "It cannot take those systems over before that."
)


def add(subparsers: Any) -> None:
    parser = add_command(
        subparsers,
        "join",
        help="write a new node's configuration from an invitation",
        description="Read an invitation printed by 'flip invite' from standard input, and write"
        " the minimal configuration that this node needs to start. The node fetches the rest from"
        " its peers.",
        examples=["flip join", "flip invite web4 192.0.2.4 --systems ip | ssh web4 flip join"],
    )
    parser.add_argument(
        "-c",
        "--config",
        type=Path,
        default=paths.SYSTEM_FILE,
        metavar="FILE",
        help=f"file to write (default: {paths.SYSTEM_FILE})",
    )
    # Accepted only so that `run` can explain why the invitation must not be an argument.
    parser.add_argument("line", nargs="*", help=argparse.SUPPRESS)
    parser.set_defaults(run=run)


def run(args: argparse.Namespace) -> int:
    path: Path = args.config
    try:
        if args.line:
            raise ValueError(
                "the invitation contains the cluster key, and arguments are visible to all users"
                " of this host; run 'flip join' without it, then paste it"
            )
        settings = invitation.read(invitation.from_stdin())
        if "id" not in settings:
            raise ValueError("this invitation is for a new cluster; use 'flip init --from -'")
        guard_mounts = settings.pop(invitation.GUARD_MOUNTS, None)
        secrets = alert_secrets.files_of(settings.pop(alert_secrets.MEMBER, {}), path.parent)
        files = _files(path, settings) | secrets
    except (ValueError, UnusableOption) as error:
        return invalid("join", error.details if isinstance(error, UnusableOption) else error)
    try:
        is_new = not os.path.lexists(path)
        private_files.create(files)
    except FileExistsError as error:
        quoted = shlex.quote(error.filename)
        print(
            f"flip join: {error.filename} already exists with different content. Move it away, or"
            f" choose another file with -c:\n  mv {quoted} {quoted}.old",
            file=sys.stderr,
        )
        return FAILED
    except OSError as error:
        print(
            f"flip join: cannot write {path} ({error.strerror}); {Remedy.WRITE_FILE}, or choose"
            " another file with -c",
            file=sys.stderr,
        )
        return FAILED
    _set_aside_stale_state(path, settings)
    if is_new and guard_mounts is not None:
        guard_choice.set_default(path, wanted=bool(guard_mounts))
    print(f"{path} configures this host as node {settings['id']}.")
    if key_file.SETTING in settings:
        print(f"The cluster key is in {_key_path(path)}.")
    _print_port_advice(settings)
    if unmet := _unmet_needs(path, settings):
        sys.stdout.flush()
        print(
            f"\n{unmet}\nflip join: the file is written, but this host"
            " lacks what these settings need. Install that, or delete the settings. Then run"
            f" 'flip check -c {shlex.quote(str(path))}', and start the node.",
            file=sys.stderr,
        )
        return FAILED
    print(f"\n{start_advice(path)}")
    if not in_container():
        print(f"\n{PERMISSIONS_ADVICE}")
    return 0


def _key_path(path: Path) -> Path:
    return path.parent / f"{path.name.removesuffix('.json')}.key"


def _files(path: Path, settings: dict[str, Any]) -> dict[Path, str]:
    """Return the text of the configuration file, and of a key file if the invitation asks for one.

    :raises ValueError: a key file cannot hold the key.
    """
    written = dict(settings)
    files = {}
    if key_file.SETTING in settings:
        key_path = _key_path(path)
        written[key_file.SETTING] = key_path.name
        files[key_path] = key_file.text(key_file.listed(written.pop("key")))
    return {path: json.dumps(written, indent=2, ensure_ascii=False) + "\n", **files}


def _unmet_needs(path: Path, settings: dict[str, Any]) -> ConfigError | None:
    """Return the problems with the programs and files that the node-local settings name."""
    if settings.keys().isdisjoint(NAMING_FILES):
        return None
    try:
        config = load(path, id=settings["id"], environ=os.environ)
        problems = [issue.problem for issue in tls_warnings(config, expiry=False)]
    except ConfigError as error:
        return error
    _, missing = search_hooks(config, os.environ.get("PATH", os.defpath))
    problems += chain.from_iterable(missing.values())
    if config.hook_dir is not None and not os.path.isdir(config.hook_dir):
        problems.append(Problem("hook_dir", "there is no such directory"))
    if not problems:  # the service may be unable to read what root can
        as_service = service_warnings(config, config.warnings)
        problems = [problem for problem in as_service if problem.place.startswith(NAMING_FILES)]
    return ConfigError(str(path), tuple(problems)) if problems else None


def _print_port_advice(settings: dict[str, Any]) -> None:
    """Print how to open the port that the invitation gives this node."""
    peers = dict(settings.get("servers", {}))
    own = peers.pop(settings["id"], None)
    if own is not None and peers:
        peer_ips = [server["ip"] for server in peers.values()]
        print(f"\n{open_port.advice(own['ip'], own['port'], peer_ips)}")


def _set_aside_stale_state(path: Path, settings: dict[str, Any]) -> None:
    """Move the stored cluster configuration aside if it lacks the invitation's key."""
    try:
        state_file = load(path, id=settings["id"], environ=os.environ).state_dir / AGREEMENT
        state = read(state_file.read_bytes(), fresh=str)  # `fresh` is unused, as the file exists
        if not state.number:
            return  # it has no revision, and so no key
        invited_key = key_file.listed(settings["key"])[0]
        if invited_key not in decode(state.document).keys:
            backup = state_file.with_suffix(".former")
            state_file.replace(backup)
            print(f"{state_file} has an outdated key; moved it to {backup}.")
    except FileNotFoundError:
        pass  # normal for a new node
    except (FlipError, OSError, ValueError) as error:
        print(f"flip join: existing state was left in place: {error}", file=sys.stderr)
