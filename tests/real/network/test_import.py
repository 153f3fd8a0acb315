"""Real keepalived and the flip that is imported from its files, side by side on two LANs."""

from __future__ import annotations

import json
import os
import re
import shlex
import time
from pathlib import Path
from shutil import rmtree
from tempfile import mkdtemp
from typing import NamedTuple

from hamcrest import assert_that, contains_string, empty
from twisted.trial.unittest import SynchronousTestCase

import flip
from tests.real.network.namespaces import unavailable
from tests.real.network.site import Site
from tests.support.launcher import BIN, node_command
from tests.support.required import require
from tests.support.waiting import wait_until

ENVIRON = {**os.environ, "PYTHONPATH": str(Path(flip.__file__).parent.parent)}
STABLE_FOR = 1.5  # seconds for which owners must be stable, so that an unexpected move shows
TOPICS = {
    "start": "Owner at start",
    "crash": "Owner after a crash",
    "return": "Owner after the return",
    "fail": "Owner after a failed check",
    "recover": "Owner after the return",
}

# Each host has a link `svc`, which stands for its service.
SCRIPTS = """
global_defs {
    script_user root
}
vrrp_script service {
    script "/bin/grep -qsx 1 /sys/class/net/svc/carrier"
    timeout 30
}
vrrp_script broken {
    script "/bin/grep -qsx down /sys/class/net/svc/operstate"
    timeout 30
    weight 0 reverse
}
vrrp_script fine {
    script /bin/true
    interval 30
}
"""


class Setup(NamedTuple):
    """An instance, and its owner after each step: a node, or "-" for none.

    :ivar lines: directives; those that begin with ``@ID`` are for one node.
    :ivar flip: flip's owners, if they are not keepalived's.
    """

    lines: str
    keepalived: str
    flip: str | None = None
    address: str = "10.77.0.{}"


def tracking(*entries: str, kind: str = "script") -> str:
    return f"track_{kind} {{;{';'.join(entries)};}}"


A_FIRST = "@a priority 110;@b priority 100"
PAIR_STEPS = "start, crash a, return a, crash b, return b, fail a, recover a, fail b, fail a"
PAIR = {
    "plain": Setup(f"@a state MASTER;{A_FIRST}", "abaaaaaaa"),
    "crossed": Setup("@a priority 90;@b state MASTER", "bbbabbbbb", address="10.77.0.{}/24"),
    "script": Setup(f"{A_FIRST};{tracking('service')}", "abaaabaa-"),
    "reverse": Setup(f"{A_FIRST};{tracking('broken')}", "abaaabaa-"),
    "one_sided": Setup(
        f"{A_FIRST};{';'.join(f'@a {it}' for it in tracking('service').split(';'))}", "abaaabaab"
    ),
    "link": Setup(f"{A_FIRST};{tracking('svc', kind='interface')}", "abaaabaa-"),
    "negative": Setup(f"{A_FIRST};{tracking('service weight -20')}", "abaaabaaa"),
    "positive": Setup(f"{A_FIRST};{tracking('svc weight 20', kind='interface')}", "abaaabaaa"),
    "too_small": Setup(f"{A_FIRST};{tracking('service weight 2')}", "abaaaaaaa"),
    "tie": Setup(f"{A_FIRST};{tracking('service weight -10')}", "abaaaaaaa"),
    "small_sum": Setup(
        f"{A_FIRST};{tracking('service weight -6', 'fine weight -6')}", "abaaaaaaa", "abaaabaaa"
    ),
    "nopreempt": Setup(f"{A_FIRST};nopreempt;{tracking('service')}", "abbaabba-"),
    "nopreempt_weight": Setup(f"{A_FIRST};nopreempt;{tracking('service weight -20')}", "abbaaaaaa"),
    "nopreempt_on_a": Setup(
        f"{A_FIRST};@a nopreempt;{tracking('service weight -20')}", "abbaabbbb", "abbaabbaa"
    ),
    "nopreempt_master": Setup(f"{A_FIRST};@a state MASTER;nopreempt", "abaaaaaaa"),
    "delay": Setup(f"{A_FIRST};preempt_delay 1", "abaaaaaaa"),
    "equal": Setup(tracking("service weight -20"), "abbaabbaa", "abbaabbab"),
    "group_1": Setup(f"{A_FIRST};{tracking('service')}", "abaaabaa-"),
    "group_2": Setup(A_FIRST, "abaaabaa-", address="fd77::{}/64"),
    "ignored_weight": Setup(f"{A_FIRST};{tracking('service weight -20')}", "abaaaaaaa"),
    "link_weight": Setup(f"{A_FIRST};{tracking('svc weight -20', kind='interface')}", "abaaabaaa"),
    "unicast": Setup(f"{A_FIRST};unicast_peer {{;@a 10.77.0.2;@b 10.77.0.1;}}", "abaaaaaaa"),
    "vmac": Setup(f"{A_FIRST};use_vmac;{tracking('service')}", "abaaabaa-"),
}
GROUPS = """
vrrp_sync_group dual_stack {
    group {
        group_1
        group_2
    }
}
vrrp_sync_group weighted {
    group {
        link_weight
    }
}
vrrp_sync_group alone {
    group {
        ignored_weight
    }
}
"""

DESCENDING = "@a priority 120;@b priority 110;@c priority 100"
TRIO_STEPS = "start, crash a, return a, crash b"
TRIO = {
    "descending": Setup(DESCENDING, "abaa"),
    "ascending": Setup("@a priority 100;@b priority 110;@c priority 120", "cccc"),
    "nopreempt": Setup(f"{DESCENDING};nopreempt;{tracking('service')}", "abba"),
}


def configuration(setups: dict[str, Setup]) -> str:
    """Return the instances as one file with `@ID` lines."""
    text = SCRIPTS
    for number, (name, setup) in enumerate(setups.items(), 101):
        lines = f"interface eth0;virtual_router_id {number};{setup.lines}"
        lines += f";virtual_ipaddress {{;{setup.address.format(number)};}}"
        text += "\n".join((f"vrrp_instance {name} {{", *lines.split(";"), "}\n"))
    return text


def owners(site: Site, setups: dict[str, Setup]) -> dict[str, str]:
    held = {id: {address for _, address in site.addresses(id)} for id in site.hosts}
    found = {}
    for number, (name, setup) in enumerate(setups.items(), 101):
        address = setup.address.format(number)
        address += "" if "/" in address else "/32"
        forms = {address, address.replace("/64", "/128")}  # flip's, because it has a lease
        found[name] = "".join(id for id in held if forms & held[id]) or "-"
    return found


class SideBySideTests(SynchronousTestCase):
    """Both programs choose the same owners, except where the import report says otherwise."""

    skip = unavailable()

    def setUp(self):
        require("keepalived")
        self.directory = Path(mkdtemp())
        self.addCleanup(rmtree, self.directory)
        self.file = self.directory / "keepalived.conf"

    def test_two_hosts_choose_the_predicted_owners(self):
        self.compare("ab", PAIR, PAIR_STEPS, GROUPS)

    def test_three_hosts_choose_the_predicted_owners(self):
        self.compare("abc", TRIO, TRIO_STEPS)

    def compare(self, ids, setups, steps, more=""):
        self.file.write_text(configuration(setups) + more)
        self.old, self.new = (self.enterContext(Site(ids, self.directory)) for _ in range(2))
        self.setups = setups
        for id in ids:
            pids = [f"--{kind}={self.directory}/{id}.{kind}" for kind in ("pid", "vrrp_pid")]
            options = ["--dont-fork", "--log-console", "--no-syslog", "--vrrp", f"--config-id={id}"]
            self.old.commands[id] = ["keepalived", *options, f"--use-file={self.file}", *pids]
        report = self.run_import()
        unpredicted = []
        for at, step in enumerate(steps.split(", ")):
            verb, _, id = step.partition(" ")
            if verb == "start":
                # Without preemption, the first node to start stays the owner.
                self.act(verb, "a")
                alone = "a" if len(ids) == 2 else "-"
                self.await_owners(
                    "a alone", dict.fromkeys(setups, "a"), dict.fromkeys(setups, alone)
                )
                assert_that(report, contains_string("- Quorum"))
            for one in id or ids[1:]:
                self.act(verb, one)
            old = {name: setup.keepalived[at] for name, setup in setups.items()}
            new = {name: (setup.flip or setup.keepalived)[at] for name, setup in setups.items()}
            self.await_owners(step, old, new)
            predicted = self.instances_in(report, TOPICS[verb])
            unpredicted += (
                (step, name) for name in setups if old[name] != new[name] and name not in predicted
            )
        assert_that(unpredicted, empty(), report)

    def run_import(self):
        """Import on the first host, repeat its line on the others, and return the report."""
        hosts = self.new.hosts
        args = ["import", str(self.file), *(f"--node={id}={hosts[id].address}" for id in hosts)]
        if len(hosts) == 2:
            args.append(f"--witness={self.new.witness.address}")
        line = shlex.join(["flip", *args])
        for id, host in hosts.items():
            home = self.directory / id
            done = host.run("bash", "-c", f"{BIN}/{line} --directory={home}", env=ENVIRON)
            line = done.stdout.strip() or line
            file = home / "flip.json"
            paths = json.dumps({"state_dir": "state", "control": "control"})
            file.write_text(file.read_text().replace("\n{", f"\n{paths[:-1]},", 1))
            host.run(str(BIN / "flip"), "check", "-c", str(file), env=ENVIRON)
            self.new.commands[id] = node_command(file)
        return (self.directory / "a" / "import-report.txt").read_text()

    def instances_in(self, report, topic):
        """Return the instances in whose lines the report has a difference with this topic."""
        lines = self.file.read_text().splitlines()
        places = re.findall(rf"- {topic} \(\S+:([0-9, ]+)\)", " ".join(report.split()))
        above = ("\n".join(lines[: int(n)]) for found in places for n in found.split(","))
        return {re.findall(r"(?m)^vrrp_\w+ (\w+)", text)[-1] for text in above}

    def act(self, verb, id):
        for site in (self.old, self.new):
            site.act(verb, id)

    def await_owners(self, step, old, new):
        """Wait until both programs have had the expected owners for a while."""
        since, wrong = time.monotonic(), {}

        def stable():
            nonlocal since, wrong
            found = {
                (program, name): f"{owner} instead of {expected[name]}"
                for program, site, expected in (
                    ("keepalived", self.old, old),
                    ("flip", self.new, new),
                )
                for name, owner in owners(site, self.setups).items()
                if owner != expected[name]
            }
            if found:
                since, wrong = time.monotonic(), found
            return time.monotonic() - since >= STABLE_FOR

        wait_until(stable, lambda: f"the owners after {step}: {wrong}", interval=0.2)
