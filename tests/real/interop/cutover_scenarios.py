"""More topologies and faults for `flip cutover`. They take minutes: `make test-cutover`."""

import signal

from hamcrest import assert_that, contains_string, equal_to, is_not

from tests.real.interop.cutover_case import CutoverCase
from tests.real.interop.cutover_lab import MAC, SECOND, VIP, Clients, CutoverLab, ended
from tests.support.waiting import wait_until


class ScenarioTests(CutoverCase):
    def test_client_with_a_static_entry_for_the_virtual_mac_is_undisturbed(self):
        lab = CutoverLab(self)
        lab.system["config"]["virtual_mac"] = MAC
        lab.client.run("ip", "neighbour", "add", VIP, "lladdr", MAC, "dev", "eth0")
        lab.start("use_vmac")
        self.there_and_back(lab)

    def test_three_hosts_switch_without_disturbing_clients(self):
        """The owner has no quorum until the standbys start."""
        lab = CutoverLab(self, 3)
        lab.start()
        self.there_and_back(lab)

    def test_manual_failback_keeps_the_vip_on_its_current_host(self):
        lab = CutoverLab(self)
        lab.system |= {"order": ["b", "a"], "failback": "manual"}
        del lab.system["config"]["interface"]
        lab.start("nopreempt")
        clients = Clients(lab)
        lab.cut_over("--from")
        lab.cut_over("--to")
        self.assert_undisturbed(clients)

    def two_owners_there_and_back(self, more=""):
        """Each host is the master of one instance; b is slow to stop a daemon, and a to start."""
        lab = CutoverLab(self)
        lab.start_two_owners(more)
        lab.slow.add("b")
        lab.late.add("a")
        self.there_and_back(lab, (VIP, SECOND))

    def test_two_owners_switch_without_disturbing_clients(self):
        self.two_owners_there_and_back()

    def test_two_owners_keep_their_vips_without_preemption(self):
        self.two_owners_there_and_back("nopreempt")

    def test_two_owners_keep_their_virtual_macs(self):
        self.two_owners_there_and_back("use_vmac")

    def test_two_owners_roll_back_without_disturbing_clients(self):
        lab = CutoverLab(self)
        lab.start_two_owners()
        lab.late.add("a")
        before, clients = [*map(lab.network, lab.hosts)], Clients(lab, (VIP, SECOND))
        commands = lab.begin("a", "--from"), lab.begin("b", "--from", "--start-flip", "false")
        for status, text in map(ended, commands):
            assert_that(status, equal_to(1), text)
            assert_that(text, contains_string("keepalived is in charge"))
        self.assert_undisturbed(clients)
        assert_that([*map(lab.network, lab.hosts)], equal_to(before))

    def test_hangup_while_no_daemon_runs_rolls_back(self):
        lab = CutoverLab(self)
        lab.start()
        before, clients = [*map(lab.network, lab.hosts)], Clients(lab)
        owner, standby = lab.begin("a", "--from"), lab.begin("b", "--from")
        next(line for line in owner.stdout if line == "Starting flip.\n")
        owner.stdout.close()
        owner.send_signal(signal.SIGHUP)
        assert_that(ended(standby)[1], contains_string("On a: The command was interrupted."))
        assert_that(owner.wait(), is_not(0))
        self.assert_undisturbed(clients)
        assert_that([*map(lab.network, lab.hosts)], equal_to(before))

    def test_stray_keepalived_is_reported_and_flip_regains_the_client(self):
        for mac in (False, MAC):
            lab = CutoverLab(self)
            lab.system["config"]["virtual_mac"] = mac
            lab.start("use_vmac" if mac else "")
            lab.cut_over("--from")
            commands = lab.commands("b")

            def health(lab=lab):
                return ended(lab.flip("a", "health"))[1]

            def status(lab=lab):
                return " ".join(ended(lab.flip("a", "status"))[1].split())

            lab.hosts["b"].run("sh", "-c", commands["--start-other"])
            named = mac or f"b ({lab.hosts['b'].address}, {lab.hosts['b'].mac()})"
            wait_until(lambda: f"{named} also answers for {VIP}" in status(), "the alarm")  # noqa: B023
            assert_that(health(), is_not(contains_string("FLIP OK")))
            lab.hosts["b"].run("sh", "-c", commands["--stop-other"])
            wait_until(lambda: "FLIP OK" in health(), "the end of the alarm")
            self.assert_undisturbed(Clients(lab))
