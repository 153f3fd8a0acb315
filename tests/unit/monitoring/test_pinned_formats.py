"""The identities of alarms stay as 0.5.0 stores, gossips and publishes them.

Each test describes a cluster in lines of JSON, and compares them with a file in pinned/ that the
code of 0.5.0 has produced. The lines omit messages and remedies, whose wording may change. A line
that differs breaks a stored format, a mixed cluster or the scripts of users.
"""

import json
from pathlib import Path

import msgspec
from hamcrest import assert_that, equal_to

from flip.base.abbreviation import LISTED
from flip.base.alarms import AlarmCode, Severity
from flip.cluster.wire.alerts import decode_notice, problem_tag
from flip.monitoring.alerts.destinations.payload import payload
from flip.monitoring.history.events import plain
from flip.monitoring.history.notify import variables
from tests.simulated.scenarios.case import CHECK
from tests.simulated.scenarios.log_case import HOOKS
from tests.simulated.scenarios.service_case import EXCLUSIVE, PROVIDER, UNITS, described
from tests.unit.monitoring.alerts.case import AlertCase
from tests.unit.monitoring.statuses import ask

PINNED = Path(__file__).with_name("pinned")
SYSTEM = "db/eu,1"  # a name may contain both separators of a subject
NETWORKS = ["192.0.2.0/28", "2001:db8::/64"]
PROSE = {"text", "cure", "message", "remedy"}
TIMES = {"sent", "seen", "closed"}
VARIABLES = ("EVENT", "CODE", "SEVERITY", "SUBJECT", "SYSTEM", "ROUTINE", "REPEATED")
EVENT_FIELDS = ("kind", "code", "severity", "subject", "system")


def awkward(**settings):
    """Return a file of three servers with one system, `SYSTEM`."""
    file = described(**settings)
    file["cluster"]["system"] = {SYSTEM: file["cluster"]["system"]["ip"]}
    for server in file["servers"].values():
        server["systems"] = [SYSTEM]
    return file


def without(names, fields):
    """Replace the values of some fields by whether they have one."""
    return {name: value is not None if name in names else value for name, value in fields.items()}


def encoded(memory):
    return json.loads(msgspec.json.encode(memory))


def describe_code(code):
    """Return a code's public names, and what decides its key and its mark."""
    traits = code.traits
    tag = problem_tag(code, [SYSTEM], is_critical=code.severity is Severity.CRITICAL)
    scope = "cluster" if traits.is_cluster_wide else "node"
    return (
        f"{code} {code.severity.name} {traits.trouble_kind} {traits.event_kind} {scope} {tag:08x}"
    )


class PinnedCase(AlertCase):
    def running_nodes(self):
        return [id for id, machine in self.world.machines.items() if machine.node is not None]

    def status_facts(self, id):
        status = ask(self.world, id)
        for field in ("active_alarms", "risks", "troubles"):
            yield from ((field, without(PROSE, entry)) for entry in status[field])

    def event_facts(self, id):
        for event in self.node(id).journal.events(999):
            if event.about.code is not None:
                fields = plain(event)
                environment = variables(event, id, 0)
                yield "event", [fields.get(name) for name in EVENT_FIELDS]
                yield "variables", [environment[f"FLIP_{name}"] for name in VARIABLES]

    def ticket_facts(self, id):
        parts = self.node(id).parts
        alarms = encoded(parts.alarms.memory())
        for code, _, subject, system in alarms.get("alarms", ()):
            yield "remembered", [code, subject, system]
        for code, subject, _ in alarms.get("expected", ()):
            yield "expected", [code, subject]
        for incident in encoded(parts.incidents.memory()).get("incidents", ()):
            if incident["conditions"]:
                yield "incident", [incident["scope"], sorted(incident["conditions"])]

    def stored_facts(self, id):
        for channel in json.loads(self.node(id).journal.alerts or "{}").values():
            for problem in channel.get("problems", ()):
                yield "stored", without(PROSE | TIMES, problem)

    def gossiped_facts(self, id):
        record = self.node(id).parts.membership.own.record
        notice = decode_notice(record.alerts)
        marks = [packed.hex() for _, packed in notice.marks]
        if record.impairments:
            yield "impairments", record.impairments.hex()
        if marks or notice.undelivered or notice.healed:
            yield "notice", [marks, notice.undelivered, notice.healed]

    def report_facts(self):
        for report in self.reports():
            fields = json.loads(payload(report))
            names = ("node", "severity", "served", "unserved", "owners")
            yield "webhook", {name: fields[name] for name in names}
            for section in ("problems", "ended"):
                yield from ((section, without(PROSE, entry)) for entry in fields[section])

    def lines(self, *sources):
        """Describe what the sources, by default all, say of each node; then all reports."""
        sources = sources or (
            self.status_facts,
            self.event_facts,
            self.ticket_facts,
            self.stored_facts,
            self.gossiped_facts,
        )
        for id in self.running_nodes():
            for source in sources:
                yield from (f"{id} {name} {json.dumps(fact)}" for name, fact in source(id))
        yield from (f"report {name} {json.dumps(fact)}" for name, fact in self.report_facts())

    def expect_pinned(self, lines=None):
        path = PINNED / f"{self._testMethodName.removeprefix('test_')}.txt"
        found = list(self.lines() if lines is None else lines)
        assert_that(found, equal_to(path.read_text().splitlines()))

    def raise_alarm(self, id, code, *system):
        self.node(id).parts.alarms.set(code, "a message", *system)


class CatalogueTests(PinnedCase):
    def test_codes(self):
        """A code that was added later has no line."""
        pinned = {line.split()[0] for line in (PINNED / "codes.txt").read_text().splitlines()}
        self.expect_pinned(describe_code(code) for code in AlarmCode if code in pinned)

    def test_alarms_of_the_node(self):
        self.start(awkward(**HOOKS))
        for code in (
            AlarmCode.DUPLICATE_ID,
            AlarmCode.TLS_UNUSABLE,
            AlarmCode.GRANTS_UNWRITABLE,
            AlarmCode.GUARD_UNAVAILABLE,
            AlarmCode.KERNEL_UNAVAILABLE,
            AlarmCode.CONFIG_MISMATCH,
            AlarmCode.SHUTDOWN_UNCLEAN,
        ):
            self.raise_alarm("n1", code)
        self.world.run(55)
        self.expect_pinned()

    def test_reported_alarms_of_a_system(self):
        """These have their system only as the subject."""
        self.start(awkward(**HOOKS))
        for code in (
            AlarmCode.PROGRAM_MISSING,
            AlarmCode.NO_WATCHDOG,
            AlarmCode.LEASE_TOO_SHORT,
            AlarmCode.STATE_HOOK_FAILED,
            AlarmCode.NOTIFY_SCRIPT_FAILED,
            AlarmCode.CLOUD_API_FAILED,
            AlarmCode.CLOUD_REPAIR_WITHHELD,
            AlarmCode.ADDRESS_CONFLICT,
            AlarmCode.SUBNET_MISMATCH,
            AlarmCode.LEASE_NOT_SHARED,
            AlarmCode.HOST_SETTING,
            AlarmCode.INTERFACE_UNDETECTED,
        ):
            self.raise_alarm("n1", code, SYSTEM)
        self.world.run(30)
        self.expect_pinned()

    def test_count_of_further_alarms(self):
        self.start(awkward(**HOOKS))
        for number in range(LISTED + 2):
            self.raise_alarm("n0", AlarmCode.HOST_SETTING, f"s{number}")
        self.world.run(15)
        self.expect_pinned(line for line in self.lines() if "*" in line or "notice" in line)


class ScenarioTests(PinnedCase):
    """Between them, these have every form of subject."""

    def test_nodes_down(self):
        file = awkward(**HOOKS)
        for number in (3, 4):
            file["servers"][f"n{number}"] = file["servers"]["n0"] | {"ip": f"10.0.0.{number + 1}"}
        self.start(file)
        self.inject("reboot n0,n1", then=30)
        self.expect_pinned()

    def test_no_quorum(self):
        self.start(awkward(**HOOKS, **EXCLUSIVE, data=NETWORKS))
        self.inject("reboot n0,n1", then=50)
        self.expect_pinned()

    def test_failed_check(self):
        self.start(awkward(**PROVIDER, check=CHECK | {"name": "ping,v6"}, data=["2001:db8::10/64"]))
        self.inject("fail-check n0", then=20)
        self.expect_pinned()

    def test_check_with_a_penalty(self):
        self.start(awkward(**PROVIDER, check=CHECK | {"name": "ping,v4", "penalty": 10}))
        self.inject("fail-check n0", then=20)
        self.expect_pinned()

    def test_service_down(self):
        self.start(awkward(**PROVIDER, check=CHECK, data=["192.0.2.10/24"]))
        self.inject("fail-check n0,n1,n2", then=25)
        self.expect_pinned()

    def test_failed_release(self):
        self.start(awkward(**HOOKS, data=NETWORKS))
        self.inject("fail-hook n0/down")
        self.inject("drain n0", then=45)
        self.expect_pinned()

    def test_failed_start(self):
        self.start(awkward(**HOOKS, data=NETWORKS))
        self.inject("fail-hook n1/alive")
        self.inject("drain n0", then=30)
        self.expect_pinned()

    def test_disabled_system_that_does_not_stop(self):
        self.start(awkward(**HOOKS, data=NETWORKS))
        self.inject("fail-hook n0/down")
        self.inject(f"disable {SYSTEM}", then=30)
        self.expect_pinned()

    def test_pause_and_stray_unit(self):
        self.start(awkward(**UNITS))
        self.inject("pause n1")
        self.inject("start-unit n2/db.service", then=60)
        self.expect_pinned()

    def test_failed_delivery(self):
        self.start(awkward(**HOOKS))
        self.inject("fail-alert n0")
        self.raise_alarm("n0", AlarmCode.LEASE_TOO_SHORT, SYSTEM)
        self.world.run(70)
        self.expect_pinned()

    def test_unsafe_setup(self):
        self.start(awkward(**PROVIDER, check=CHECK | {"name": "a/b", "tcp": "10.0.0.1:80"}))
        self.expect_pinned()

    def test_restart_with_open_problems(self):
        self.start(awkward(**PROVIDER, check=CHECK))
        self.inject("fail-check n0,n1,n2", then=25)
        self.inject("restart n0", then=20)
        self.expect_pinned()
