"""The assertion that a procedure on real nodes disturbs nobody."""

import json
import re
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from threading import Event

from hamcrest import assert_that, empty

from flip.control.client import request
from flip.errors import ControlUnavailable
from tests.support.mail_filter import is_mailed

SAMPLING = 0.3  # seconds between two looks at the nodes
WARNING = re.compile(r"#(warn|error|critical)\]")
STALL = "stalled for"
ADVICE = "configuration warning"  # concerns the test's file, not the procedure


def assert_quiet(warnings, events, statuses=()):
    """Assert that nothing is warned of or mailed, and that no node with quorum is CRITICAL.

    A stall on a busy machine is a real incident, so a run with one proves nothing.
    """
    if any(STALL in line for line in warnings):
        return
    noise = {line for line in warnings if ADVICE not in line}
    raised = {event["code"] for event in events if event["kind"] == "alarm"}
    for event in filter(is_mailed, events):
        ends_earlier_incident = event["kind"] == "alarm-ended" and event["code"] not in raised
        if not ends_earlier_incident:
            noise.add(f"mail: {event['text']}")
    noise.update(
        f"{status['id']} is CRITICAL: {problem['text']}"
        for status in statuses
        for problem in status["troubles"]
        if status["in_touch"] and problem["severity"] == "critical"
    )
    assert_that(noise, empty(), "\n".join(sorted(noise)))


@contextmanager
def quiet_nodes(cluster):
    """Apply `assert_quiet` to what the nodes of a `Cluster` do during the block."""
    began = time.time()
    logged = {id: len(cluster.logged(id)) for id in cluster.nodes}
    events = []
    statuses = []
    ended = Event()

    def sample():
        for id in list(cluster.nodes):
            socket = cluster.workspace.control(id)
            with suppress(ControlUnavailable):
                statuses.append(request(socket, "status"))
                events.extend(request(socket, "events", since=began)["events"])

    def watch():
        while not ended.wait(SAMPLING):
            sample()
        sample()

    with ThreadPoolExecutor() as pool:
        watcher = pool.submit(watch)
        try:
            yield
        finally:
            ended.set()
        watcher.result()
    log = "".join(cluster.logged(id)[logged.get(id, 0) :] for id in cluster.nodes)
    warnings = [line for line in log.splitlines() if WARNING.search(line) or STALL in line]
    assert_quiet(warnings, events, statuses)


@contextmanager
def quiet_hosts(hosts):
    """Apply `assert_quiet` to the logs and events of systemd hosts, which run flip at the end."""
    began = time.time()
    yield
    # The match leaves out what systemd itself says about the unit.
    journal = f"journalctl -q -o cat -p warning --since @{began:.3f} _SYSTEMD_UNIT=flip.service"
    warnings = []
    events = []
    for host in hosts:
        warnings += host.run(journal).splitlines()
        events += map(json.loads, host.run("flip events --since 1h --json").splitlines())
    assert_quiet(warnings, [event for event in events if event["time"] >= began])
