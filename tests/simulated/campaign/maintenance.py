"""Random planned work on a service: `flip disable`, shutdowns, changes and removals.

The events of a schedule are drawn close to each other, so that one often meets the slow stop that
another has begun. `tests.simulated.oracles.maintenance_reach` measures what a run gets to.

Settings are in milliseconds, and faults in seconds. A seed must keep its schedule, so the order of
the random draws must not change.
"""

from __future__ import annotations

import random

from flip.config import System
from flip.simulation.placement import units_of
from flip.simulation.scaling import configured
from tests.simulated.campaign.changing import (
    CHANGES,
    OTHER,
    QUICK_STOP,
    Edit,
    random_change,
    random_method,
)
from tests.simulated.campaign.clusters import cluster
from tests.simulated.campaign.services import (
    SERVICE_CHANGES,
    Settings,
    add_service,
    is_killable,
    main_system,
)

# The numbers of servers, of arbiters among them, and of data points; repeated to weight the choice.
_SIZES = [(3, 1, 2), (3, 1, 2), (3, 0, 2), (3, 0, 2), (4, 1, 2), (4, 0, 2), (5, 2, 2)]
_STOPS = (1.0, 3.0, 6.0, 6.0, 9.0)  # seconds for a slow stop; a fenced lease lasts 4.5
_SPREADS = (0.0, 0.005, 0.1, 1.0, 6.0)  # seconds within which the hosts begin their shutdowns
_STARTED = 2.0  # seconds after which a service runs, apart from the wait for its first lease


def service_cluster(rng: random.Random, seed: int, servers: int | None) -> Settings:
    """Return a file with a service: fenced for an odd seed, otherwise ordinary or exclusive."""
    addresses = rng.random() < 0.9
    config = cluster(
        rng, exclusive=seed % 4 > 0, servers=servers, addresses=addresses, sizes=_SIZES
    )
    add_service(rng, config, fenced=seed % 2, single=0.6)
    system = main_system(config)
    if addresses and rng.random() < 0.8:
        system["vip_first"] = True
    if rng.random() < 0.5:
        system.setdefault("on_isolation", "hold" if system.get("exclusive") else "release")
    if rng.random() < 0.35:
        CHANGES["system"](rng, config)
        config["cluster"]["system"][OTHER].pop("exclusive", None)  # it would forbid slow stops
        config["servers"]["n0"]["systems"] = ["s", OTHER]  # it needs at least one server
    if len(config["servers"]) > 3 and system.get("exclusive") and rng.random() < 0.3:
        system["voters"] = sorted(rng.sample(list(config["servers"]), 3))
    return config


class MaintenancePlan:
    """Draws the planned work of one schedule; it may lengthen `hook_timeout` in `config`.

    :ivar moments: the times at which some work begins or ends.
    :ivar duration: when all of it has ended.
    """

    def __init__(self, rng: random.Random, config: Settings) -> None:
        self.faults: list[str] = []
        self.files: dict[str, Settings] = {}
        self.moments: list[float] = []
        self._rng = rng
        self._config = config
        self._system = main_system(config)
        self._stop = rng.choice(_STOPS)
        self._first = _STARTED + 1.1 * self._system.get("lease", 0) / 1000
        self._add_outages()
        self.duration = round(max(self.moments) + 1.5, 1)
        self._slow_service()
        self._add_changes()
        if rng.random() < 0.3:  # too little to fail a probe, but announcements cross on their way
            self.faults.append(f"latency 5-35ms@0-{self.duration}")

    def _add_outages(self) -> None:
        """Add a disable and a shutdown, in either order, overlapping or in turn; or only one."""
        rng = self._rng
        outages = rng.sample([self._disable, self._shut_down], rng.choice((1, 2, 2, 2, 2, 2)))
        at = self._first + rng.uniform(0, 0.5)
        for outage in outages:
            end = outage(at)
            during_stop = at + rng.uniform(0, self._stop)
            at = rng.choice((during_stop, during_stop, rng.uniform(at, end), end + self._first))

    def _disable(self, at: float) -> float:
        """Disable the service, mostly for longer than its stop; return when it is enabled."""
        end = at + self._rng.uniform(0.3, 1.5) * (self._stop + 2)
        self._add("disable s", at, end)
        return end

    def _shut_down(self, at: float) -> float:
        """Stop all nodes, or so many that no majority remains; return when the last is back."""
        rng = self._rng
        ids = list(self._config["servers"])
        if rng.random() < 0.45:
            voters = self._system.get("voters", ids)
            ids = rng.sample(voters, rng.randint((len(voters) + 1) // 2, len(voters) - 1))
        spread = rng.choice(_SPREADS)
        back = at + spread + rng.choice((0.1, self._stop + 1, self._stop + 5))
        boot_spread = rng.choice((0.0, 1.0, 4.0))
        kind = rng.choice(("poweroff", "poweroff", "poweroff", "leave"))
        for id in rng.sample(ids, len(ids)):
            self._add(
                f"{kind} {id}", at + rng.uniform(0, spread), back + rng.uniform(0, boot_spread)
            )
        return back + boot_spread

    def _slow_service(self) -> None:
        """Make each stop as slow as the guarantees allow, up to the drawn time."""
        system = self._system
        config = configured(self._config)
        holders = ",".join(config.servers_of("s"))
        must_be_quick = system.get("exclusive") and "fence" not in system
        span = f"{self._first - 0.1:.3f}-{self.duration}"
        if "units" in system:
            seconds = QUICK_STOP if must_be_quick else self._stop / len(system["units"])
            self.faults.append(f"slow-stop {holders}:{seconds:.3f}s@{span}")
            if must_be_quick:
                self._slow_killable_units(config.systems["s"], holders, span)
            return
        if not must_be_quick:
            system["hook_timeout"] = round(1000 * self._stop)
        self.faults.append(f"slow-hook {holders}/down@{span}")

    def _slow_killable_units(self, system: System, holders: str, span: str) -> None:
        """Give the drawn time to the units that flip kills if their lease ends."""
        seconds = self._stop / len(system.units)
        units = (unit for datum in system.data for unit in units_of(system, datum))
        for unit in filter(is_killable, units):
            self.faults.append(f"slow-stop {holders}/{unit}:{seconds:.3f}s@{span}")

    def _add_changes(self) -> None:
        """Add up to two changes and a removal. Their files never mention `disabled`."""
        rng = self._rng
        file = self._config
        config = configured(file)
        tables = rng.choices((_CHANGES, _OF_SERVICE), k=rng.choice((0, 1, 1, 2)))
        if rng.random() < 0.6:
            tables.insert(rng.randint(0, len(tables)), _REMOVALS)
        times = sorted(rng.choice(self.moments) + rng.uniform(-0.5, 1) for _ in tables)
        for edits, at in zip(tables, times, strict=True):
            if (change := random_change(rng, file, config, edits)) is None:
                continue
            kind, file, config = change
            name = f"{len(self.files) + 1}-{kind}"
            self.files[name] = file
            method = "apply" if edits is _REMOVALS else random_method(rng, kind)
            self.faults.append(f"{method} {name}@{at:.3f}")
            if kind == "remove-service":  # the other edits need it
                return

    def _add(self, fault: str, begin: float, end: float) -> None:
        self.faults.append(f"{fault}@{begin:.3f}-{end:.3f}")
        self.moments += (begin, end)


def _toggle_order(rng: random.Random, file: Settings) -> None:
    system = main_system(file)
    if not system.pop("vip_first", False):
        system["vip_first"] = True


def _toggle_hold(rng: random.Random, file: Settings) -> None:
    system = main_system(file)
    system["on_isolation"] = "release" if system.get("on_isolation") == "hold" else "hold"


def _remove_server(rng: random.Random, file: Settings) -> None:
    if len(file["servers"]) > 3:
        del file["servers"][rng.choice(list(file["servers"]))]


def _unlist_server(rng: random.Random, file: Settings) -> None:
    """Take all systems from one server, which remains a voter."""
    holders = [server for server in file["servers"].values() if server.get("systems")]
    if len(holders) > 1:
        del rng.choice(holders)["systems"]


def _remove_other_system(rng: random.Random, file: Settings) -> None:
    if OTHER in file["cluster"]["system"]:
        CHANGES["system"](rng, file)


def _remove_service(rng: random.Random, file: Settings) -> None:
    """Leave only the second system, if there is one."""
    systems = file["cluster"]["system"]
    if OTHER in systems:
        file["cluster"]["system"] = {OTHER: systems[OTHER]}
        for server in file["servers"].values():
            if OTHER in server.pop("systems", ()):
                server["systems"] = [OTHER]


# The edits by kind; the order affects the draws. After a slow stop, flip permanently refuses to
# leave an exclusive system without a fence, so neither setting changes.
_CHANGES = {kind: edit for kind, edit in CHANGES.items() if kind != "exclusive"}
_OF_SERVICE: dict[str, Edit] = {
    **{kind: edit for kind, edit in SERVICE_CHANGES.items() if kind != "fence"},
    "order": _toggle_order,
    "hold": _toggle_hold,
}
_REMOVALS: dict[str, Edit] = {
    "remove-server": _remove_server,
    "unlist": _unlist_server,
    "remove-point": CHANGES["less"],
    "remove-other": _remove_other_system,
    "remove-service": _remove_service,
}
