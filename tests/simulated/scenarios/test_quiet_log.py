"""A procedure that goes well causes no warning, mail or critical verdict, in any kind of system."""

from hamcrest import assert_that, contains_string, has_item, has_key, not_

from tests.simulated.scenarios.case import CHECK
from tests.simulated.scenarios.log_case import FILES
from tests.simulated.scenarios.quiet_case import PAUSE, QuietCase
from tests.support.marks import first_tier
from tests.unit.node.reconfiguration.case import data_of, with_data, with_servers, with_system

MARKS = [first_tier]  # guarantees


class QuietLogTests(QuietCase):
    @property
    def has_role(self):
        return self.file["cluster"] is FILES["role"]["cluster"]

    def operate(self, name):
        steps = self.drain, self.stop, self.upgrade, self.change, self.pause, self.stop_all
        self.perform(FILES[name], self.start, *steps)

    def start_slowly(self):
        self.inject(f"slow-start {','.join(self.world.machines)}/db.service:12s")
        self.start_together()
        self.world.run(PAUSE)

    def start(self):
        for id in self.world.machines:
            self.world.start(id)
            self.world.run(PAUSE)

    def drain(self):
        self.inject(f"drain {min(self.world.machines)}", PAUSE, then=5)

    def stop(self):
        for id in self.world.machines:
            # No other node can serve for a primary, so a longer stop is an outage.
            self.is_outage = self.has_role and id == "n0"
            self.inject(f"leave {id}", 3 if self.is_outage else PAUSE, then=5)

    def upgrade(self):
        for id in self.world.machines:
            self.inject(f"upgrade {id}", then=5)

    def change(self):
        larger = with_data(self.file, *data_of(self.file), "192.0.2.99")
        if "units" in self.file["cluster"]["system"]["ip"]:
            larger = with_system(self.file, retry_after=90_000)
        for file in (larger, self.file):
            self.apply(file, min(self.world.machines))
            self.world.run(5)

    def pause(self):
        if not self.has_role:
            self.inject(f"pause {min(self.world.machines)}", 3, then=2)

    def restart_owner(self):
        self.inject("upgrade n0", then=2 * PAUSE)

    def reboot_owner(self):
        self.inject("leave n0", 3, then=2 * PAUSE)

    def move(self):
        self.inject(f"move ip/{max(self.world.machines)}", then=PAUSE)

    def join(self):
        first = min(self.world.machines)
        file = with_servers(
            self.committed(first), n3={"ip": "10.0.0.4", "port": 2200, "systems": ["ip"]}
        )
        self.apply(file, first)
        self.world.install("n3", self.world.configure(file))
        self.world.agree(file, "n3")
        self.world["n3"].retired = False
        self.world.start("n3")
        self.world.run(2 * PAUSE)

    def join_slowly(self):
        first, last = self.world.machines
        self.apply(self.file, last)
        self.world[first].lose_disk()
        self.world[first].retired = False
        self.world.network.udp_only = True  # until the witness has answered
        self.world.start(first)
        self.world.run(0.3)
        self.world.network.udp_only = False
        self.world.run(2 * PAUSE)

    def remove(self):
        *_, last = self.world.machines
        first = min(self.world.machines)
        self.apply(with_servers(self.committed(last), **{first: None}), last)
        self.world.run(2 * PAUSE)
        self.inject(f"leave {first}", then=3)

    def patch_drained(self):
        self.inject("drain n0", then=2)
        self.inject("fail-check n0", 8, then=3)

    def boot_before_service(self):
        self.inject("leave n1", then=2)
        self.inject("fail-check n1")
        self.world.start("n1")
        self.world.run(PAUSE)

    def stop_with_service(self):
        self.inject("slow-stop n0/db.service:8s")
        self.inject("leave n0")
        self.inject("fail-check n0", then=PAUSE)

    def stop_all(self):
        self.is_outage = True
        self.inject(f"leave {','.join(self.world.machines)}", then=PAUSE)

    def test_vip(self):
        self.operate("vip")

    def test_hooks(self):
        self.operate("hooks")

    def test_checked(self):
        self.operate("checked")

    def test_exclusive(self):
        self.operate("exclusive")

    def test_exclusive_vip(self):
        self.operate("exclusive vip")

    def test_fenced(self):
        self.operate("fenced")

    def test_units(self):
        self.operate("units")

    def test_role(self):
        self.operate("role")

    def test_pair(self):
        self.operate("pair")

    def test_pair_with_a_quorum_of_one(self):
        file = with_servers(FILES["units"], n2=None) | {"quorum": 1}
        self.perform(file, self.start_slowly, self.reboot_owner, self.upgrade, self.remove)

    def test_pair_without_a_witness(self):
        file = with_servers(FILES["vip"], n2=None)
        self.perform(file, self.start, self.drain, self.stop, self.upgrade)

    def test_pair_grows(self):
        self.perform(FILES["pair"], self.start_together, self.join)

    def test_half_of_a_pair_joins_with_a_complete_file(self):
        self.perform(FILES["pair"], self.start_together, self.remove, self.join_slowly)

    def test_rejection_of_a_starting_node_is_mailed_only_if_it_lasts(self):
        """Half of a pair that starts with a complete file is ignored until it has joined."""
        self.perform(FILES["pair"], self.start_together)
        first = min(self.world.machines)
        self.world.fault("different key")
        self.restart(first, self.file | {"key": "a different passphrase"}, lose_state=True)
        assert_that(self.alarms(first), has_key("node-rejected"))
        assert_that(str(self.mails(first)), not_(contains_string("node-rejected")))
        self.world.run(2 * PAUSE)
        assert_that(str(self.mails(first)), contains_string("node-rejected"))

    def test_loss_of_quorum_is_mailed_after_a_pair_has_given_up_its_witness(self):
        self.perform(FILES["pair"], self.start_together)
        first, last = self.world.machines
        self.reload(first, {name: self.file[name] for name in self.file.keys() - {"witness"}})
        self.inject(f"kill {last}", then=PAUSE)
        assert_that([mail["kind"] for mail in self.mails(first)], has_item("out-of-touch"))

    def test_pair_loses_a_member(self):
        self.perform(FILES["pair"], self.start_together, self.remove)

    def test_checked_service_stops_during_the_shutdown(self):
        file = with_system(FILES["units"], check=CHECK)
        self.perform(file, self.start_together, self.stop_with_service)

    def test_arbiter_starts_second(self):
        self.perform(with_servers(FILES["exclusive"], n1={"systems": []}), self.start)

    def test_members_change(self):
        self.perform(FILES["vip"], self.start_together, self.join, self.remove, self.move)

    def test_voters_change(self):
        self.perform(FILES["fenced"], self.start_together, self.join, self.remove, self.move)

    def test_exclusive_service_that_starts_slowly(self):
        self.perform(FILES["fenced"], self.start_slowly, self.restart_owner, self.reboot_owner)

    def test_checked_service_is_patched_or_starts_late(self):
        for check in (CHECK, CHECK | {"penalty": 10}):
            file = with_system(FILES["vip"], check=check)
            self.perform(file, self.start_together, self.patch_drained, self.boot_before_service)
