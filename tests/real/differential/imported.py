"""What `flip import` prints for a case, as the daemon and the user read it."""

import grp
import io
import json
import pwd
import re
import shlex
from contextlib import redirect_stderr, redirect_stdout
from dataclasses import dataclass
from ipaddress import ip_interface
from typing import NamedTuple

from flip.cli import main
from flip.cli.installation.keygen import new_key
from flip.config import identity
from flip.config.loading import assemble
from flip.kernel.capabilities import marks
from tests.real.differential.generator import address
from tests.real.differential.settings import Holder, Notify, Vip, Watch, probe_of
from tests.support.patching import replaced

WITNESS = "10.77.0.3"
ROUTE_WORDS = ("kind", "from", "to", "via", "dev", "table", "metric", "priority")


class Note(NamedTuple):
    """A paragraph of the report.

    :ivar lines: the block and the text of each line that it cites.
    """

    topic: str
    text: str
    lines: tuple[tuple[str, str], ...]


class Refused(Exception):
    """The import was refused; the argument is its message."""


@dataclass
class System(Holder):
    """A system on one node.

    :ivar rank: the node's position in the order.
    :ivar stays: whether the owner keeps serving while no node is healthy.
    :ivar holds: whether it keeps serving without quorum.
    """

    rank: int = 0
    stays: bool = True
    holds: bool = True


@dataclass
class Imported:
    """The JSON value of flip's file, and the report."""

    settings: dict
    notes: list[Note]

    def config(self, id):
        return assemble("/etc/flip/flip.json", self.settings, id=id)

    def systems(self, id):
        config = self.config(id)
        return [_system(config, name) for name in config.me.systems]


def run_import(case):
    """Run the command as on the host a.

    :raises Refused: it exits with status 2.
    """
    args = [*map(str, dict.fromkeys(case.files.values())), "--dry-run"]
    args += (f"--node={id}={address(id)}" for id in case.files)
    args += [f"--witness={WITNESS}"] * (len(case.files) == 2)
    args += ["--script-users"] * case.script_users
    with (
        replaced(identity.is_local, address("a").__eq__),
        redirect_stdout(io.StringIO()) as output,
        redirect_stderr(io.StringIO()) as errors,
    ):
        status = main(["import", *args])
    if status == 2:
        raise Refused(errors.getvalue())
    assert status == 0, errors.getvalue()
    text = re.sub(r"(?m)^ *//.*\n", "", output.getvalue())
    settings, end = json.JSONDecoder().raw_decode(text)
    del settings["key_file"]
    summary = text[end:].partition("\nDirectives in ")[0]
    paragraphs = re.findall(r"(?m)^ +(?:\d+\.|-) (.*\n(?:     .*\n)*)", summary)
    return Imported(settings | {"key": new_key()}, [_note(case, one) for one in paragraphs])


def cited(case, text):
    """Return the block and the text of each line that a message cites."""
    places = re.findall(r"(/\S+\.conf):(\d+(?:, \d+)*)", text)
    return tuple(case.lines[path, int(n)] for path, numbers in places for n in numbers.split(","))


def _note(case, paragraph):
    text = " ".join(paragraph.split())
    if heading := re.match(r"(.*?) \((/\S+\.conf:[^)]*)\) ", text):
        return Note(heading[1].lower(), text[heading.end() :], cited(case, heading[2]))
    return Note(paragraph.partition("\n")[0].lower(), text, ())


def _system(config, name):
    system = config.systems[name]
    addressing = system.addressing
    found = System(
        name,
        delay=system.failback,
        announce=((*addressing.announcements, 0)[1], addressing.repeat),
        rank=config.servers_of(name).index(config.id),
        stays=system.all_unfit != "release",
        holds=system.on_isolation == "hold",
    )
    for point in system.points.values():
        found.vips |= (_vip(member, point.config) for member in point.members)
    for entry in addressing.routes_and_rules:
        words = {key: entry.words.get(key) for key in ROUTE_WORDS}
        words = {key: str(value) for key, value in words.items() if value is not None}
        found.routes.add(frozenset(words.items()))
    found.watches += filter(None, (_watch(check, config.id) for check in system.checks))
    links = {vip.interface for vip in found.vips.values()}
    links -= {*system.config.get("unwatched_links", ())}
    found.watches += (Watch(("link", name)) for name in links)
    for entry in system.keepalived_notify:
        if config.id in (entry.servers or config.servers):
            for keyword, argv in entry.programs.items():
                found.notify[Notify(entry.name, keyword, argv)] = _ids(entry.user)
    return found


def _vip(text, config):
    ip = ip_interface(text)
    prefix = ip.network.prefixlen if "/" in text else config.get("prefix", ip.max_prefixlen)
    interface = config["interface"]
    label = ip.version == 4 and config.get("label", False if marks() else "flip")
    label = f"{interface}:{label}" if label else None
    return str(ip.ip), Vip(prefix, interface, label, config.get("virtual_mac") or None)


def _ids(account):
    if not account:
        return None
    name, _, group = account.partition(":")
    user = pwd.getpwnam(name)
    return user.pw_uid, grp.getgrnam(group).gr_gid if group else user.pw_gid


def _watch(check, id):
    """Return what a check tests on a node, or None if it always passes there."""
    if check.kind == "link":
        debounce = check.fall_after, check.rise_after
        return Watch(("link", check.target), check.penalty, debounce=debounce)
    argv, rise, fall = [*check.program], check.rise, check.fall
    if argv[:2] == ["/bin/sh", "-c"] and argv[2].startswith('case "$FLIP_NODE" in '):
        branch = re.search(rf" {id}\) exec (.*?);; ", argv[2])
        if branch is None:
            return None
        argv = shlex.split(branch[1])
    if reverse := argv[:3] == ["/bin/sh", "-c", '! "$@"']:
        argv, rise, fall = argv[4:], fall, rise
    timing = check.interval, check.timeout
    user = _ids(check.user)
    return Watch(
        probe_of(argv), check.penalty, reverse, timing, (rise, fall), check.rise_on_start, user
    )
