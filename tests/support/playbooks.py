"""Runs of the real ansible-playbook with the role in etc/ansible."""

import json
import os
import re
import subprocess
from typing import NamedTuple

from tests.support.checkout import ROOT

EXAMPLES = ROOT / "etc" / "ansible"
LIMIT = 1500  # seconds
RECAP = re.compile(r"^(\S+) +: ok=\d+ +changed=(\d+) +unreachable=(\d+) +failed=(\d+)", re.M)


class Run(NamedTuple):
    """The most verbose output of a run, the tasks that changed each host, and the failed hosts."""

    output: str
    changed: dict[str, int]
    failed: list[str]


def run_playbook(directory, playbook, hosts, variables, *options, secrets=(), environ=None):
    """Run a playbook on the group "flip", and assert that its output has none of the secrets."""
    inventory = directory / "inventory.json"
    inventory.write_text(json.dumps({"flip": {"hosts": hosts, "vars": variables}}))
    config = directory / "ansible.cfg"
    config.write_text("[defaults]\ninternal_poll_interval = 0.02\n")  # 1 ms keeps a CPU busy
    settings = {
        "ANSIBLE_CONFIG": str(config),
        "ANSIBLE_HOME": str(directory / "ansible"),
        "ANSIBLE_ROLES_PATH": str(EXAMPLES / "roles"),
        "ANSIBLE_PIPELINING": "1",
        "ANSIBLE_NOCOLOR": "1",
        "LC_ALL": "C.UTF-8",
        "PYTHONDONTWRITEBYTECODE": "1",
    }
    result = subprocess.run(
        ["ansible-playbook", "-vvv", "--diff", "-i", inventory, *options, playbook],
        env=os.environ | settings | (environ or {}),
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=LIMIT,
    )
    recap = RECAP.findall(result.stdout)
    assert recap, result.stdout[-3000:]
    for secret in secrets:
        assert secret not in result.stdout, "the output has the key"
    failed = [host for host, _, lost, failures in recap if int(lost) or int(failures)]
    assert bool(failed) == bool(result.returncode), result.stdout[-3000:]
    return Run(result.stdout, {host: int(count) for host, count, _, _ in recap}, failed)


def failures(run):
    """Return the part of the output that says why tasks failed."""
    return "\n".join(re.findall(r"^(?:fatal|failed): .*?^}", run.output, re.M | re.S))
