"""Random changes to a configuration file, one for each declared setting, and their application."""

import copy
from typing import Any, NamedTuple

from twisted.python.failure import Failure

from flip.cli.manual.tables.settings import SECTIONS
from flip.cluster.consensus.revision import OWN
from flip.config.declarations import REQUIRED
from flip.config.sections.address_settings import ANNOUNCE
from flip.config.sections.cloud import APIS
from flip.config.sections.points import id_of
from flip.config.unsafe import ACCEPTABLE
from flip.errors import ConfigError, FlipError
from flip.simulation.host import validated
from tests.simulated.laws import states

ABSENT = object()  # as a value: remove the setting
ATTEMPTS = 8  # to make a change of one setting valid
HOUR = 3_600_000  # milliseconds
ANSWER_LIMIT = 30  # seconds
DECLARED = SECTIONS | {"announce": ANNOUNCE}
SETTINGS = [(title, setting) for title, settings in DECLARED.items() for setting in settings]
TOP = "top-level"


class Change(NamedTuple):
    """A valid file, and the setting that was changed to obtain it."""

    setting: str
    file: dict[str, Any]

    @property
    def is_local(self):
        """Whether each node reads the setting from its own file."""
        section, _, name = self.setting.rpartition(".")
        return section in OWN or (section == TOP and name in OWN)


class Draft:
    """A copy of a file, with one system and one server selected for editing."""

    def __init__(self, rng, file):
        self.rng, self.file = rng, copy.deepcopy(file)
        self.servers, self.systems = self.file["servers"], self.file["cluster"]["system"]
        self.name = rng.choice(sorted(self.systems))
        self.system = self.systems[self.name]
        self.id = rng.choice(sorted(self.servers))
        self.members = [id for id, one in self.servers.items() if self.name in listed(one)]

    def section(self, title):
        """Return the object that has the settings of a section; create it if necessary."""
        system = self.system
        if title == "check":
            return self.rng.choice(system.setdefault("check", states.checks(self.rng)))
        if title == "data":
            at = self.rng.randrange(len(system["data"]))
            if not isinstance(point := system["data"][at], dict):
                members = {"members": point} if isinstance(point, list) else {}
                system["data"][at] = {"id": id_of(point), **members}
            return system["data"][at]
        if title == "announce":
            return self.section("addresses").setdefault("announce", {})
        if title == "cloud":
            if not isinstance(system.get("cloud"), dict):
                system["cloud"] = {"api": in_cloud(self, system)}
            return system["cloud"]
        if title == "addresses":
            self.use_provider("address")
        parent, name, initial = {
            TOP: ({}, TOP, self.file),
            "witness": (self.file, "witness", {"ping": [states.WITNESS]}),
            "alert": (self.file, "alert", {"mail": "root"}),
            "http": (self.file, "http", {}),
            "servers": (self.servers, self.id, None),
            "cluster": (self.systems, self.name, None),
            "keepalived_notify": (system, title, [{"name": "VI", "notify": "told"}]),
            "addresses": (system, "config", {}),
        }[title]
        found = parent.setdefault(name, initial)
        return found[0] if isinstance(found, list) else found

    def use_provider(self, provider):
        if self.system.get("provider") == provider:
            return
        if "units" in self.system or ("alive" in self.system and self.rng.random() < 0.3):
            self.system.pop("provider", None)  # the service stays
            self.system |= {"provider": provider} if provider else {}
            return
        for name in ("alive", "down", "hook_timeout", "hook_concurrency", "verify", "provider"):
            self.system.pop(name, None)
        self.system |= {"provider": provider} if provider else {"alive": "start", "down": "stop"}

    def some(self, names):
        return self.rng.sample(sorted(names), self.rng.randint(1, len(names)))

    def unused(self):
        """Return an address that is not a resource yet."""
        text = repr(self.systems)
        return next(ip for n in range(10, 99) if (ip := f"198.18.9.{n}") not in text)


def listed(server):
    return server.get("systems", server.get("system", []))


def one_of(*values, **companions):
    """Return a generator of these values, which also sets the companions in the same object."""

    def generate(draft, section):
        for name, value in companions.items():
            section.pop(name, None) if value is ABSENT else section.setdefault(name, value)
        return draft.rng.choice(values)

    return generate


def probe(kind, target, *values, **companions):
    """Return a generator for a setting that requires a check of this kind."""

    def generate(draft, check):
        if check.get(kind) != target:
            timed = () if kind == "link" else ("interval", "timeout", "rise", "fall")
            for name in check.keys() - {"name", "penalty", *timed}:
                del check[name]
        check[kind] = target
        return one_of(*values or (target,), **companions)(draft, check)

    return generate


def servers(draft, file):
    """Add a server, or remove one."""
    if draft.rng.random() < 0.5:
        number = 1 + max(int(id[1:]) for id in draft.servers)
        systems = draft.rng.choice([[], draft.some(draft.systems)])
        return draft.servers | {f"n{number}": states.server(number, systems)}
    return {id: one for id, one in draft.servers.items() if id != draft.id}


def cluster(draft, file):
    """Add, remove or rename a system, move a data point to another one, or set defaults."""
    rng, systems, old = draft.rng, draft.systems, draft.name
    new = next(name for name in "uvwxyz" if name not in systems)
    kind = rng.choice(["add", "remove", "rename", "rename", "move", "config"])
    if kind == "config":
        return file["cluster"] | {"config": {"interface": rng.choice(["eth0", "eth1"])}}
    if kind == "move":
        point = draft.system["data"].pop(rng.randrange(len(draft.system["data"])))
        systems[rng.choice(sorted(systems))]["data"].append(point)
        return file["cluster"]
    if kind == "add":
        systems[new] = states.system(rng, 2 + "uvwxyz".index(new), leases="witness" not in file)
    elif kind == "rename":
        systems[new] = systems.pop(old)
    else:
        del systems[old]
    for id, server in draft.servers.items():
        if id in draft.members:
            listed(server)[:] = [name for name in (*listed(server), new) if name in systems]
    return file["cluster"]


def systems(draft, server):
    names = {*listed(server)} ^ {draft.name}
    for name in ("system", "systems"):
        server.pop(name, None)
    return sorted(names)


def data(draft, system):
    """Add, remove, reorder, group or ungroup data points."""
    points = system["data"]
    plain = [one for one in points if isinstance(one, str)]
    others = [one for one in points if one not in plain[:2]]
    flat = [name for one in points for name in (one if isinstance(one, list) else [one])]
    added = [*points, draft.unused()]
    return draft.rng.choice([added, points[1:], points[::-1], [plain[:2], *others], flat])


def provider(draft, system):
    draft.use_provider(None if "provider" in system else "address")
    return system.get("provider", ABSENT)


def units(draft, system):
    """Replace the hooks by units, or change the units."""
    for name in ("alive", "down"):
        system.pop(name, None)
    system.setdefault("hook_timeout", 1000)  # as in `states.add_service`
    return states.units(draft.rng, draft.name, system["data"])


def hook(name):
    """Return a generator of `alive` or `down`, which replaces units or joins the provider."""

    def generate(draft, system):
        system.pop("units", None)
        system |= {"alive": "start", "down": "stop"} | system
        return programs(name)(draft, system)

    return generate


def verify(draft, system):
    checks = [{"tcp": "127.0.0.1:5432"}, {"run": "verify", "interval": 3000, "fall": 1}]
    return draft.rng.choice([programs("verify")(draft, system), draft.rng.choice(checks)])


def exclusive(draft, system):
    for name in ("on_isolation", "lease", "voters", "fence"):
        system.pop(name, None)
    return not system.get("exclusive")


def leased(generate):
    """Return a generator that first makes the system exclusive."""

    def wrapped(draft, system):
        if not system.get("exclusive"):
            system["exclusive"] = exclusive(draft, system)
        return generate(draft, system)

    return wrapped


def voters(draft, system):
    return sorted({*system.get("voters", draft.servers)} ^ {draft.id})


def parameters(draft, section):
    """Return a `config` that is valid for hooks and for the address provider."""
    options = [{"interface": "eth0"}, {"interface": "eth1"}, {"prefix": 24}, {}]
    return draft.rng.choice(options)


def timeout_penalty(draft, check):
    check.pop("penalty", None)
    return draft.rng.choice((0, 20))


def role(draft, check):
    draft.system["type"] = "failover"
    check.pop("penalty", None)
    check.pop("standby", None)
    draft.system["accept_unsafe"] = ["role-without-standby"]
    return not check.get("role")


def standby(draft, check):
    draft.system["type"] = "failover"
    check.pop("penalty", None)
    answer = probe("http", "http://127.0.0.1/", 503, "replica")(draft, check)
    check["role"] = True
    return answer


def in_cloud(draft, system):
    """Make a system suit the setting `cloud`, and return a value for that."""
    draft.use_provider("address")
    system["type"] = "failover"
    return draft.rng.choice(APIS)


def cloud_access(replaced, *values):
    """Return a generator of `api` or `run`, which exclude each other."""
    return one_of(*values, **{replaced: ABSENT})


def programs(name):
    return one_of(name, f"{name}2", [name, "--now"])


HTTPS = "https://127.0.0.1/"
# By section and setting: a function of the draft and the section's object that returns a value.
GENERATORS = {
    TOP: {
        "id": lambda draft, file: draft.id,  # the simulator overrides it, as `--id` does
        "quorum": lambda draft, file: len(draft.servers) // 2 + draft.rng.choice([1, 2]),
        "gossip_interval": one_of(600, 1400),
        "key": one_of("another secret", ["secret", "another secret"]),
        "key_file": one_of("cluster.key"),
        "ping_per_interval": one_of(1, 5),
        "ping_timeout": one_of(900, 2100),
        "log_level": one_of("debug", "error"),
        "log_format": one_of("json"),
        "config_version": one_of(1, 7),
        "max_packet": one_of(700, 4000),
        "bind": one_of("0.0.0.0"),
        "hook_dir": one_of("/opt/hooks"),
        "alert": one_of({"mail": "ops@example.org"}, {"run": "page"}),
        "notify": programs("tell"),
        "state_dir": one_of("/srv/flip/{id}"),
        "control": one_of("/run/other/{id}.sock"),
        "witness": one_of({"ping": [states.WITNESS]}),
        "realtime": one_of(True, 20),
        "watchdog_device": one_of("/dev/simulated-watchdog1"),
        "http": one_of({}),
        "servers": servers,
        "cluster": cluster,
        "$schema": one_of("flip.schema.json"),
    },
    "alert": {
        "mail": one_of("ops@example.org", ["root", "ops@example.org"]),
        "smtp": one_of("127.0.0.1", "[::1]:2525", mail="root"),
        "from": one_of("flip@example.org", mail="root"),
        "webhook": one_of("http://127.0.0.1/alerts", "https://flip:password@127.0.0.1/"),
        "smtp_tls": one_of("starttls", "tls", mail="root"),
        "smtp_user": one_of("flip", "ha@example.org", mail="root", smtp_password_file="password"),
        "smtp_password_file": one_of("smtp.password", mail="root", smtp_user="flip"),
        "send": one_of("ntfy://127.0.0.1/topic", ["file:chat.url", "file:pager.url"]),
        "proxy": one_of("http://127.0.0.1:3128", "file:proxy.url", webhook="file:webhook.url"),
        "run": programs("page"),
    },
    "witness": {
        "ping": one_of(["10.0.0.253"], [states.WITNESS, "10.0.0.253"]),
        "interval": one_of(300, 900),
        "timeout": one_of(2000, 5000),
    },
    "http": {
        "listen": one_of("127.0.0.1:2281"),
        "names": one_of(["flip.example"]),
        "certificate": one_of("server.pem"),
        "private_key": one_of("server.key", certificate="server.pem"),
        "clients": one_of("clients.pem", certificate="server.pem"),
    },
    "servers": {
        "ip": one_of("10.0.0.99"),
        "port": one_of(2200, 2201),
        "systems": systems,
        "system": systems,
        "priority": one_of(-1, 1),
        "weight": one_of(2, 5),
        "config": parameters,
        "system_config": lambda draft, server: {draft.name: parameters(draft, server)},
    },
    "cluster": {
        "alive": hook("start"),
        "down": hook("stop"),
        "units": units,
        "vip_first": lambda draft, system: not system.get("vip_first"),
        "accept_unsafe": lambda draft, system: [*ACCEPTABLE],
        "provider": provider,
        "type": one_of("shard", "sharded", "failover", "replicate"),
        "config": parameters,
        "data": data,
        "order": lambda draft, system: draft.some(draft.members),
        "delay": one_of(0, 1500),
        "hook_timeout": one_of(500, 2000),
        "hook_concurrency": one_of(1, 8),
        "remove_on_start": one_of(True, False),
        "on_isolation": one_of("hold", "release"),
        "alive_attempts": one_of(1, 2),
        "disabled": one_of(True, False),
        "retry_after": one_of(30_000, 600_000),
        "check": lambda draft, system: states.checks(draft.rng),
        "all_unfit": one_of("stay", "divide", "release"),
        "failback": one_of(*states.FAILBACKS),
        "verify": verify,
        "on_acquire": programs("acquired"),
        "on_release": programs("released"),
        "notify": programs("tell"),
        "keepalived_notify": one_of([{"name": "VI", "notify": "told"}]),
        "check_interval": one_of(2000, 60_000),
        "exclusive": exclusive,
        "lease": leased(one_of(4000, 7000)),
        "voters": leased(voters),
        "fence": leased(one_of("watchdog")),
        "cloud": in_cloud,
    },
    "cloud": {
        "api": cloud_access("run", *APIS),
        "run": cloud_access("api", "route", ["route", "--now"]),
        "interval": one_of(2000, 60_000),
        "timeout": one_of(1000, 30_000),
    },
    "check": {
        "name": one_of("main", "minor", "other"),
        "run": probe("run", "healthy"),
        "tcp": probe("tcp", "127.0.0.1:82"),
        "http": probe("http", "http://127.0.0.1/"),
        "link": probe("link", "eth0"),
        "penalty": one_of(5, 20),
        "timeout_penalty": timeout_penalty,
        "role": role,
        "standby": standby,
        "user": probe("run", "healthy", "root"),
        "expect": probe("tcp", "127.0.0.1:80", "", "PONG"),
        "send": probe("tcp", "127.0.0.1:80", "PING\r\n"),
        "host": probe("http", HTTPS, "www.example.com"),
        "server_name": probe("http", HTTPS, "www.example.com"),
        "ca_file": probe("http", HTTPS, "authority.pem"),
        "verify": probe("http", HTTPS, False),
        "interval": one_of(700, 1500),
        "timeout": one_of(100, 600),
        "rise": one_of(1, 2),
        "fall": one_of(1, 2),
        "rise_after": probe("link", "eth0", 400, 3000),
        "fall_after": probe("link", "eth0", 400, 3000),
        "rise_on_start": lambda draft, check: not check.get("rise_on_start"),
        "shared": lambda draft, check: not check.get("shared"),
    },
    "data": {
        "id": lambda draft, point: point.setdefault("members", [point["id"]]) and draft.unused(),
        "members": lambda draft, point: [*point.get("members", [point["id"]]), draft.unused()],
        "prefer": lambda draft, point: draft.rng.choice(draft.members),
        "config": parameters,
    },
    "keepalived_notify": {
        "name": one_of("VI", "other"),
        "type": one_of("instance", "group"),
        "priority": lambda draft, entry: dict.fromkeys(draft.some(draft.members), 50),
        "servers": lambda draft, entry: draft.some(draft.members),
        "user": one_of("root", "nobody:nogroup"),
        "notify_master": programs("master"),
        "notify_backup": programs("backup"),
        "notify_fault": programs("fault"),
        "notify_stop": programs("stopped"),
        "notify": programs("told"),
    },
    "addresses": {
        "interface": one_of("eth0", "eth1"),
        "prefix": one_of(24, 32),
        "label": one_of("flip", "vip", False),
        "virtual_mac": one_of(False, "00:00:5e:00:01:33"),
        "kernel_lease": one_of(False, 3000, 12_000),
        "wait_for_lease": one_of(True, False, kernel_lease=3000),
        "shared_lease": one_of(True, False, kernel_lease=3000),
        "announce": one_of({"count": 1}, {"repeat": 2000}),
        "on_conflict": one_of("take", "wait"),
        "peer_probes": one_of(True, False),
        "unwatched_links": one_of([], ["eth9"]),
        "reset_connections": one_of(True, False),
        "connection_draining": one_of(False, 1000, 8000),
        "routes": one_of(["203.0.113.0/24 via 198.18.0.254 dev eth0"]),
        "rules": one_of(["to 203.0.113.0/24 table 100"]),
    },
    "announce": {
        "count": one_of(1, 2),
        "interval": one_of(200, 500),
        "repeat": one_of(False, 2000),
    },
}
# The settings that decide ownership are changed more often than the others.
FREQUENT = {
    TOP: ("servers", "cluster", "cluster", "cluster"),
    "servers": ("systems",),
    "cluster": ("data", "type", "exclusive", "failback", "check", "config", "provider", "units"),
}
WEIGHTS = [1 + 4 * FREQUENT.get(title, ()).count(setting.name) for title, setting in SETTINGS]


def change_setting(rng, file, title, setting, *, slow=False):
    """Return a valid change of one setting, or None if this file does not allow one.

    :param slow: make a duration far longer than any run.
    """
    for _ in range(ATTEMPTS):
        draft = Draft(rng, file)
        section = draft.section(title)
        optional = setting.name in section and setting.default is not REQUIRED
        if optional and rng.random() < 0.25:
            value = ABSENT
        else:
            value = GENERATORS[title][setting.name](draft, section)
        if slow and value is not ABSENT and is_duration(setting):
            value = HOUR
        if value is ABSENT:
            section.pop(setting.name, None)
        else:
            section[setting.name] = copy.deepcopy(value)
        if draft.file != file and is_usable(draft.file):
            return Change(f"{title}.{setting.name}", draft.file)
    return None


def is_duration(setting):
    return "milliseconds" in setting.schema.get("description", "")


def is_usable(file):
    """Return whether a file is valid, and has systems with data points for a further change."""
    try:
        systems = validated(file).systems.values()
    except ConfigError:
        return False
    return bool(systems) and all(system.data for system in systems)


def generate(rng, file):
    """Return a valid change of a random setting."""
    while True:
        ((title, setting),) = rng.choices(SETTINGS, WEIGHTS)
        if (found := change_setting(rng, file, title, setting)) is not None:
            return found


def outcome(world, deferred):
    """Run the world until a command has ended; return its answer, or the error that refused it."""
    results = []
    deferred.addBoth(results.append)
    world.run_until(lambda: bool(results), ANSWER_LIMIT)
    if isinstance(results[0], Failure):
        results[0].trap(FlipError)
        return results[0].value
    return results[0]


def apply(world, id, file, **options):
    """Run `flip apply` on one node; the options are `dry` and `force`."""
    commands = world[id].running_node.parts.config_commands
    return outcome(world, commands.apply({"file": file, **options}))


def reload(world, id, file):
    """Deploy a file to one node, and run `flip reload` there."""
    world[id].file = file
    return outcome(world, world[id].running_node.parts.file_watch.reload())
