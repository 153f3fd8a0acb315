"""The effective settings that the real keepalived dumps. Nothing here reads its files."""

import math
import os
import re
import shlex
import signal
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import ip_interface, ip_network

from tests.real.differential.generator import address
from tests.real.differential.settings import Holder, Notify, Vip, Watch, probe_of
from tests.support.launcher import Process, tail
from tests.support.waiting import wait_until

UNTRACKED = 255  # the weight of an interface with dont_track_primary
NOTIFY = {
    "Master state transition": "notify_master",
    "Backup state transition": "notify_backup",
    "Fault state transition": "notify_fault",
    "Stop state transition": "notify_stop",
    "Generic state transition": "notify",
}
HOST = """
echo 0 > /proc/sys/net/ipv6/conf/default/accept_dad
for name in eth0 eth1 svc; do
    echo "link add $name up type veth peer name $name-end"; echo "link set $name-end up"
done | ip -batch -
ip address add {}/24 dev eth0
until ip address show eth0 | grep -q fe80; do sleep 0.05; done
exec "$@"
"""


@dataclass
class Instance(Holder):
    """An instance on one node.

    :ivar silence: the advertisement interval, and how many may be missed.
    :ivar dialect: what must be equal for two nodes to accept each other's advertisements.
    :ivar broken: whether keepalived keeps it in the FAULT state for its configuration.
    :ivar awaited: the scripts that it counts twice, so that its group never leaves the INIT state.
    """

    group: str | None = None
    priority: int = 0
    silence: tuple[float, int] = (1, 3)
    dialect: tuple = ()
    broken: bool = False
    awaited: frozenset[str] = frozenset()


def command(case, id):
    """Return the command line of keepalived on a host."""
    pids = [f"--{kind}={case.directory}/{id}.{kind}" for kind in ("pid", "vrrp_pid")]
    options = ["--dont-fork", "--log-console", "--no-syslog", "--vrrp", f"--config-id={id}"]
    return ["keepalived", *options, f"--use-file={case.files[id]}", *pids]


def instances(case, id):
    """Start keepalived in a namespace of its own; return no instances if it exits."""
    home = case.directory / f"{id}.dump"
    home.mkdir()
    log, isolated = home / "log", ["unshare", "--net", "sh", "-ec", HOST.format(address(id)), "sh"]
    args = [*isolated, *command(case, id), "--dump-conf"]
    process = Process(args, log, environ={"TMPDIR": str(home)}, group=True)

    def reached(condition):
        wait_until(lambda: condition() or not process.running, lambda: tail(log))
        return process.running

    try:
        if reached(lambda: all(it in log.read_text() for it in ("< Interfaces >", "Startup comp"))):
            process.send(signal.SIGUSR2)  # it writes its statistics once the dump is complete
        started = reached((home / "keepalived.stats").exists)
    finally:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.close()
        for path in case.directory.glob(f"{id}.*pid"):
            path.unlink()
    assert "Starting VRRP child" in log.read_text(), tail(log)
    return [*_parse(log.read_text())] if started else []


def _parse(log):
    # The messages of the parent process, which can come at any point, are not indented.
    text = "".join(re.findall(r"(?m)^.*? \d{4}: ( .*\n)", log))
    sections = {
        (kind, name): body
        for kind, name, body in re.findall(r"(?m)^ (\w[\w ]*) = ([^,\n]+).*\n((?:  .*\n)*)", text)
    }
    for (kind, name), body in sections.items():
        if kind == "VRRP Instance":
            yield _instance(name, body, sections)


def _value(body, key, default=None):
    found = re.search(rf"(?m)^   {key} = (.*)", body)
    return found[1] if found else default


def _number(body, key):
    return float(_value(body, key, "0").split()[0])


def _entries(body, title):
    lists = re.findall(rf"(?m)^   {title}.*:\n((?:     .*\n)*)", body)
    return [line.split() for lines in lists for line in lines.splitlines()]


def _instance(name, body, sections):
    interval = _number(body, "Advert interval")
    interval /= 1000 if "milli" in _value(body, "Advert interval") else 1
    version, group = _value(body, "VRRP Version"), _value(body, "Sync group")
    preempts = _value(body, "Preempt") == "enabled"
    instance = Instance(
        name,
        vips=dict(_vip(words, sections) for words in _entries(body, "Virtual IP")),
        watches=[*_watches(name, sections)],
        notify=dict(_notify(name, body)),
        delay=_number(body, "Preempt delay") if preempts else math.inf,
        announce=(_number(body, "Gratuitous ARP delay"), _number(body, "Gratuitous ARP refresh")),
        group=group,
        priority=int(_number(body, "Priority")),
        silence=(interval, int(_number(body, "Down timer adverts"))),
        dialect=(version, version == "2" and interval, _value(body, "Password")),
        broken=_number(body, "Number of config faults") > 0,
    )
    instance.routes |= {*map(_route, _entries(body, "Virtual Routes"))}
    instance.routes |= {*map(_rule, _entries(body, "Virtual Rules"))}
    if group:
        shared = sections["VRRP Sync Group", group]
        instance.notify |= _notify(group, shared)
        instance.awaited = _unweighted_scripts(body) & _unweighted_scripts(shared)
    return instance


def _unweighted_scripts(body):
    entries = _entries(body, "Tracked scripts")
    return frozenset(words[0] for words in entries if _after(words, "weight") == "0")


def _after(words, key, default=None):
    return words[words.index(key) + 1] if key in words else default


def _vip(words, sections):
    ip = ip_interface(words[0])
    macvlan, _, interface = _after(words, "dev").rpartition("@")
    mac = _value(sections["Name", macvlan], "MAC") if macvlan else None
    return str(ip.ip), Vip(ip.network.prefixlen, interface, _after(words, "label"), mac)


def _route(words):
    """Return a route with the defaults that Linux applies."""
    words = [word for word in words[1:] if word not in ("inet", "inet6")]
    kind = words.pop(0) if words[0] == "blackhole" else None
    via = _after(words, "via")
    route = {
        "kind": kind,
        "to": str(ip_network(words[0])),
        "via": via,
        "dev": _after(words, "dev", via and ("eth0" if "77" in via else "eth1")),
        "table": _after(words, "table", "254"),
        "metric": _after(words, "metric", "1024" if ":" in words[0] else "0"),
    }
    return frozenset(item for item in route.items() if item[1])


def _rule(words):
    ends = {key: _after(words, key, "all") for key in ("from", "to")}
    rule = {key: str(ip_network(value)) for key, value in ends.items() if value != "all"}
    rule |= {"table": _after(words, "lookup"), "priority": _after(words, "priority")}
    return frozenset(rule.items())


def _ids(text):
    return tuple(map(int, text.split(":")))


def _notify(name, body):
    for title, keyword in NOTIFY.items():
        if line := _value(body, f"{title} script"):
            words, _, ids = line.partition(", uid:gid ")
            yield Notify(name, keyword, tuple(shlex.split(words))), _ids(ids)


def _watches(instance, sections):
    """Yield what an instance tracks, from the lists by which keepalived reacts to a change."""
    for (kind, name), body in sections.items():
        for words in _entries(body, "Tracking"):
            weight, reverse = int(_after(words, "weight")), "reverse" in words
            if words[0] != f"{instance}," or weight == UNTRACKED:
                continue
            if kind == "VRRP Script":
                yield _script(name, body)._replace(weight=weight, reverse=reverse)
            elif kind == "VRRP Track process":
                probe, block = ("process", _value(body, "Process")), f"vrrp_track_process {name}"
                quorum = int(_number(body, "Min processes"))
                down = float(_value(body, "Terminate delay").removesuffix("s"))
                up = float(_value(body, "Fork delay").removesuffix("s"))
                debounce = down, up if quorum > 1 else 0  # as the timed comparison shows
                yield Watch(probe, weight, reverse, quorum=quorum, debounce=debounce, block=block)
            else:
                base = re.search(r"underlying interface = (\w+)", body)
                link = base[1] if base else name
                timers = (_value(body, f"{way} debounce timer") for way in ("Down", "Up"))
                debounce = tuple(int(timer.removesuffix("us")) / 1e6 for timer in timers)
                yield Watch(("link", link), weight, reverse, debounce=debounce)


def _script(name, body):
    interval, timeout, rise, fall = (
        _number(body, key) for key in ("Interval", "Timeout", "Rise", "Fall")
    )
    return Watch(
        probe_of(shlex.split(_value(body, "Command"))),
        timing=(interval, timeout or interval),
        streaks=(rise, fall),
        starts_failed=_value(body, "Init state") == "INIT/FAILED",
        user=_ids(_value(body, "Script uid:gid")),
        block=f"vrrp_script {name}",
    )
