"""`flip move` as the manual failback of a service that ``flip init`` has set up."""

import json
import re

from hamcrest import assert_that, equal_to

from tests.labs.hosts.cluster import ENABLE, INSTALL, VIPS, ClusterCase
from tests.support.waiting import wait_until

UNIT = "/etc/systemd/system/db.service"
SERVICE = "[Service]\nExecStart=sh -c 'test ! -e /run/broken && exec sleep infinity'\n"
NOT_SERVED = 5  # exit status


class FailbackTests(ClusterCase):
    def setUp(self):
        self.boot(2)
        first, second = self.hosts
        for host in self.hosts:
            host.write(UNIT, SERVICE)
        self.everywhere(INSTALL)
        nodes = " ".join(f"--node {host}={host.address}" for host in self.hosts)
        printed = first.run(f"flip init {nodes} --vip {VIPS[0]} --unit db.service")
        (line,) = re.findall(r"^\s*(flip init .*)$", printed, re.M)
        second.run(line)
        self.everywhere(ENABLE)
        self.wait_until_healthy()

    def standing(self, host):
        status = json.loads(host.attempt("flip status --json").stdout)
        return status["systems"]["service"]["standing"]

    def test_move_fails_back_after_a_reboot_but_not_to_a_dead_service(self):
        first, second = self.hosts
        first.run(f"flip move service {second}")
        first.shut_down("reboot")
        first.power_on()
        first.wait_until_booted()
        self.wait_until_healthy()
        wait_until(lambda: self.standing(first) == "returned", "it waits for failback")
        second.run(f"flip move service {first}")
        assert_that(self.holders(VIPS[0]), equal_to([first]))
        first.run("systemctl is-active db.service")
        second.run("touch /run/broken")
        assert_that(first.attempt(f"flip move service {second}").returncode, equal_to(NOT_SERVED))
