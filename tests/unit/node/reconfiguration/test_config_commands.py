"""The checks and reports of `flip apply`, `flip diff` and `flip key`, on simulated nodes."""

from hamcrest import (
    all_of,
    assert_that,
    contains_exactly,
    contains_string,
    empty,
    equal_to,
    has_item,
    has_key,
    starts_with,
    string_contains_in_order,
)
from twisted.internet.defer import Deferred, fail
from twisted.internet.task import deferLater

from flip.cluster.membership.sync import TIME_LIMIT, Sync
from flip.config import Problem
from flip.errors import CheckFailed, ConfigError, SyncFailed
from flip.monitoring.reports.status import status
from flip.simulation.faults import read
from flip.simulation.health import SimulatedProber
from flip.simulation.host import SimulatedHost
from tests.simulated.scenarios.case import confirm, holdings, larger
from tests.support import phrases
from tests.support.marks import slow
from tests.unit.node.reconfiguration.case import (
    ReconfigurationCase,
    addresses,
    renamed,
    with_data,
    with_servers,
    with_system,
)

WITNESS = {"witness": {"ping": ["10.0.9.9"]}}
N3 = {"ip": "10.0.0.4", "port": 2200, "systems": ["ip"]}


class RequestTests(ReconfigurationCase):
    def test_oversized_file_is_refused_with_its_size(self):
        self.running()
        error = self.refused(self.apply, self.file | {"padding": "x" * 16 * 1024 * 1024})
        assert_that(error, string_contains_in_order("16.0 MiB", "15 MiB"))

    def test_wrong_types_are_reported_with_their_location(self):
        self.running()
        for change in ({"servers": 3}, {"cluster": {"system": 4}}, {"key": None}):
            error = self.assertRaises(ConfigError, self.apply, self.file | change)
            assert_that(error.problems[0].place, starts_with(*change))

    def test_invited_server_is_validated_before_it_joins(self):
        self.running(larger(3, 3))
        answer = self.apply(with_servers(self.file, n3=N3), dry=True)
        assert_that(answer["changes"], has_item("servers: n3 joins when it starts"))
        assert_that(answer["changes"], has_item(f'servers.n3.ip: (not set) -> "{N3["ip"]}"'))
        error = self.refused(self.apply, with_servers(self.file, n3=N3) | {"quorum": 2})
        assert_that(error, contains_string("2 of 4 is not a majority"))
        error = self.refused(self.apply, with_servers(self.file, n3=N3 | {"ip": "10.0.0.300"}))
        assert_that(error, contains_string("servers.n3.ip"))
        self.apply(with_servers(self.file, n3=N3))
        assert_that(self.apply(self.file)["changes"], has_item("servers: n3 is no longer invited"))

    def test_lost_servers_are_not_described_as_invited(self):
        world = self.running()
        world["n1"].reboot()
        world["n2"].reboot()
        world.run(10)
        confirm(world, "n0", "n1", "n2")
        world.run(5)
        changes = self.apply(with_servers(self.file, n1=None), dry=True)["changes"]
        assert_that(changes, has_item(starts_with("servers: n2 is lost and has no vote, but")))
        assert_that([line for line in changes if "invited" in line], equal_to([]))
        assert_that([line for line in changes if "removed" in line], equal_to([]))

    def test_new_server_can_be_preferred_despite_the_system_spelling(self):
        """The existing servers use the key `system` in place of `systems`."""
        file = larger(3, 3)
        for server in file["servers"].values():
            server["system"] = server.pop("systems")
        world = self.running(file)
        changed = with_data(with_servers(self.file, n3=N3), "d0", {"id": "d1", "prefer": "n3"})
        self.apply(changed)
        for id in ("n0", "n1", "n2"):  # they must still admit it after a restart
            self.restart(id)
        world.install("n3", world.configure(changed))
        world["n3"].retired = False
        self.restart("n3", changed)
        self.await_holdings(world, {"n0": {"d0"}, "n1": set(), "n2": set(), "n3": {"d1"}})

    def test_change_based_on_an_outdated_revision_is_overtaken(self):
        self.running()
        seen = self.node().parts.config_commands.config({})["seen"]
        self.apply(self.file | {"ping_timeout": 1400}, "n1")
        answer = self.apply(self.file | {"max_packet": 1000}, seen=seen)
        assert_that(answer["outcome"], equal_to("overtaken"))

    def test_config_shows_the_new_revision_before_it_is_active(self):
        """`flip config` never labels the previous settings with the new revision's number."""
        world = self.running()
        node, changed = self.node("n1"), self.file | {"ping_timeout": 1400}
        number = node.parts.config_commands.config({})["revision"]
        self.patch(node.parts.reload, "follow", lambda revision: Deferred())
        self.node().parts.config_commands.apply({"file": changed})
        world.run_until(lambda: node.parts.config_commands.config({})["revision"] > number, 30)
        assert_that(self.committed("n1"), equal_to(changed))

    def test_changing_several_voters_at_once_is_refused(self):
        self.running(with_system(larger(3, 3), exclusive=True))
        error = self.refused(self.apply, with_system(self.file, voters=["n0"]), force=True)
        assert_that(error, contains_string("one voter"))

    def test_coordinator_can_be_removed_and_rejoin(self):
        world = self.running()
        self.apply(with_servers(self.file, n0=None), "n1")
        world.run(5)
        assert_that(self.alarms("n0"), has_key("node-removed"))
        assert_that(self.refused(self.apply, self.file), contains_string("was removed"))
        self.restart("n0")
        assert_that(self.alarms("n0"), has_key("node-removed"))
        world["n0"].kill()
        self.apply(self.file, "n1")
        self.restart("n0")
        world.run_until(lambda: all(holdings(world).values()), 15)

    def test_blocked_tcp_is_attributed_to_a_firewall(self):
        """Nodes that answer over UDP must not be reported as absent."""
        for founded in (False, True):
            world = self.running(founded=founded)
            read("block-tcp 0").impose(world)
            changed = self.file | {"ping_timeout": 1600}
            message = (
                self.apply(changed)["complaints"]["n1"]
                if founded
                else self.refused(self.apply, changed)
            )
            assert_that(message, contains_string("firewall"))

    def test_loss_of_large_requests_is_attributed_to_the_mtu(self):
        round_trip = Sync._round_trip

        async def black_hole(sync, peer, message):
            if getattr(message, "document", b""):
                await deferLater(sync._clock, TIME_LIMIT)
                raise SyncFailed("(timeout)")
            return await round_trip(sync, peer, message)

        for founded in (False, True):
            self.running(founded=founded)
            patch = self.patch(Sync, "_round_trip", black_hole)
            changed = self.file | {"ping_timeout": 1600}
            message = (
                self.apply(changed)["complaints"]["n1"]
                if founded
                else self.refused(self.apply, changed)
            )
            assert_that(message, contains_string("MTU"))
            patch.restore()


@slow
class EffectTests(ReconfigurationCase):
    def assert_refused(self, file, reason):
        """Assert that the diff shows the reason, and that neither apply nor reload commits."""
        before = self.committed()
        assert_that(self.apply(file, dry=True)["refusals"], has_item(contains_string(reason)))
        assert_that(self.refused(self.apply, file), contains_string(reason))
        assert_that(self.refused(self.reload, "n0", file), contains_string(reason))
        assert_that(self.committed(), equal_to(before))

    def test_interface_missing_on_all_hosts_is_refused_unless_forced(self):
        world = self.running(addresses())
        for machine in world.machines.values():
            machine.faults.lacks.add("eht0")
        typo = {"config": {"interface": "eht0"}}
        self.assert_refused(with_system(self.file, **typo), '"eht0" does not exist')
        self.assert_refused(with_data(self.file, {"id": "192.0.2.10", **typo}), "192.0.2.10")
        self.assert_refused(renamed(with_system(self.file, **typo)), f"web: {phrases.UNSERVABLE}")
        assert_that(
            self.apply(with_system(self.file, **typo), force=True)["outcome"], equal_to("decided")
        )

    def test_interface_missing_on_one_host_is_only_a_warning(self):
        world = self.running(addresses())
        world["n1"].faults.lacks.add("eth1")
        answer = self.apply(with_system(self.file, config={"interface": "eth1"}), dry=True)
        assert_that(answer["refusals"], empty())
        assert_that(answer["doubts"], has_item(starts_with("n1 cannot serve ip")))

    def test_change_that_relies_on_absent_nodes_is_refused(self):
        world = self.running()
        world["n2"].reboot()
        world.run(5)
        idle = {"systems": []}
        self.assert_refused(with_servers(self.file, n0=idle, n1=idle), "n2: not running")
        self.assert_refused(with_servers(self.file, n0=idle, n1=idle, n2=idle, n3=N3), "not joined")
        self.assert_refused(with_system(self.file, exclusive=True, voters=["n2"]), "its voters")
        self.assert_refused(self.file | {"quorum": 3}, "quorum: 3 cannot be reached")

    def test_failing_check_that_would_release_everything_is_refused(self):
        self.running()
        self.patch(SimulatedProber, "probe", lambda *_: fail(CheckFailed("(refused)")))
        checked = with_system(self.file, check={"tcp": "127.0.0.1:1"}, all_unfit="release")
        self.assert_refused(checked, "health check fails")

    def test_server_addresses_must_be_local_and_change_one_at_a_time(self):
        world = self.running(larger(2, 2, **WITNESS))
        port = {"port": 2300}
        self.assert_refused(with_servers(self.file, n0=port, n1=port), "servers: n0, n1")
        self.assert_refused(with_servers(self.file, n1={"ip": "10.0.0.22"}), "does not have")
        for file in (with_servers(self.file, n0=port), with_servers(self.file, n0=port, n1=port)):
            self.apply(file)
            world.run(10)
            assert_that(self.node("n1").config.servers, equal_to(self.node("n0").config.servers))
        assert_that(self.served(), equal_to(["d0", "d1"]))

    def test_exclusive_address_in_a_second_system_is_refused(self):
        self.running(with_system(addresses(), exclusive=True))
        both = with_servers(self.file, n0={"systems": ["ip", "web"]})
        both["cluster"]["system"]["web"] = addresses()["cluster"]["system"]["ip"]
        self.assert_refused(both, "a second system")


class UnsafeSettingTests(ReconfigurationCase):
    def test_review_warns_of_the_doubtful_settings_that_a_change_adds(self):
        self.running()
        file = with_system(self.file, config={"fence": False}, failback={"after": 30})
        warnings = self.apply(file, dry=True)["doubts"]
        for place in ("config.fence:", "failback.after:"):
            assert_that(warnings, has_item(contains_string(place)))


@slow
class KeyTests(ReconfigurationCase):
    def rotate(self, key="the second key", **options):
        return self.result(
            self.node().parts.config_commands.apply(
                {"file": self.committed() | {"key": key}, **options}
            )
        )

    def notes(self, id):
        return " ".join(status(self.node(id).parts)["config"]["notes"])

    def test_key_file_with_a_revoked_key_raises_an_alarm_whenever_it_is_deployed(self):
        world = self.running()
        self.rotate()
        world.run(5)
        assert_that([*self.alarms("n1")], equal_to(["previous-key-accepted"]))
        self.drop_key()
        for file, seconds in ((self.file, 1), (self.committed(), 5), (self.file, 35)):
            world["n1"].file = file | {"key_file": "flip.key"}
            world.run(seconds)
            assert_that([*self.alarms("n1")], equal_to(["key-outdated"] * (file is self.file)))

    def test_configuration_file_with_a_revoked_key_is_only_behind_the_cluster(self):
        world = self.running()
        self.rotate()
        self.drop_key()
        world.run(1)
        assert_that(self.alarms("n1"), equal_to({}))
        assert_that(self.notes("n1"), contains_string("flip key --save"))

    def test_file_of_an_invitation_is_noted_until_it_has_the_key(self):
        world = self.running()
        invitation = {name: self.file[name] for name in ("key", "servers")}
        invitation["servers"] = {
            id: {"ip": one["ip"], "port": one["port"]} for id, one in self.file["servers"].items()
        }
        self.restart("n1", invitation, lose_state=True)
        self.rotate()
        self.drop_key()
        world.run(1)
        assert_that(self.notes("n1"), contains_string("flip key --save"))
        world["n1"].file = invitation | {"key": "the second key"}
        world.run(5)
        assert_that(self.notes("n1"), equal_to(""))

    def test_unreadable_key_file_raises_the_alarm(self):
        def read(host):
            raise ConfigError(host.path, (Problem("key_file", "flip.key: Permission denied"),))

        world = self.running()
        self.patch(SimulatedHost, "read", read)
        self.rotate()
        world.run(1)
        assert_that(self.alarms("n1")["key-outdated"], contains_string("Permission denied"))

    def test_neither_reload_nor_force_restores_a_revoked_key(self):
        self.running()
        self.rotate()
        assert_that(self.drop_key()["outcome"], equal_to("decided"))
        self.reload("n1", self.file | {"ping_timeout": 1600})
        assert_that(self.node("n2").config.keys, contains_exactly("the second key"))
        assert_that(self.refused(self.apply, self.file, force=True), contains_string("revoked"))
        self.reload("n1", self.committed())
        assert_that(self.refused(self.reload, "n1", self.file), contains_string("revoked"))

    def test_revoking_a_key_that_offline_or_invited_nodes_need_takes_force(self):
        world = self.running()
        self.apply(with_servers(self.file, n3=N3))
        world["n2"].reboot()
        world.run(5)
        self.rotate()
        world.run(5)
        named = all_of(contains_string("n2, n3"), contains_string("--force"))
        assert_that(self.refused(self.drop_key), named)
        assert_that(self.refused(self.rotate, "the third key"), named)
        assert_that(self.drop_key(force=True)["outcome"], equal_to("decided"))

    def test_removing_a_key_from_the_list_revokes_it(self):
        self.running(larger(3, 3, key="old"), founded=False)
        for keys in (["old", "new"], ["new", "old"], "new"):
            self.reload("n0", self.file | {"key": keys})
            self.world.run(3)
        assert_that(self.node("n1").config.keys, contains_exactly("new"))

    def test_drop_revokes_all_listed_keys_but_the_first(self):
        self.running(larger(3, 3, key=["the new key", "the old key"]))
        self.drop_key()
        self.world.run(1)
        assert_that(self.node("n1").config.keys, contains_exactly("the new key"))

    def test_node_with_a_revoked_key_serves_only_once_its_peer_is_gone(self):
        """Its witness would otherwise give it quorum, and it would serve everything."""
        file = larger(2, 2, **WITNESS)
        self.begin(self.unchecked(file), file)
        self.rotate()
        self.drop_key()
        self.restart("n1", lose_state=True)
        self.restart("n0")
        self.world.run(20)
        assert_that(holdings(self.world), equal_to({"n0": {"d0", "d1"}, "n1": set()}))
        assert_that(self.alarms("n1"), has_key("key-revoked"))
        self.world["n0"].reboot()
        self.await_holdings(self.world, {"n0": set(), "n1": {"d0", "d1"}}, 30)


class DivergenceTests(ReconfigurationCase):
    """Two nodes with a witness, each of which was forced to continue without the other."""

    def diverge(self, change):
        file = larger(2, 2, **WITNESS)
        self.begin(self.unchecked(file), file)
        self.apply(file | {"ping_timeout": 1400})
        for id, other in (("n0", "n1"), ("n1", "n0")):
            self.world[other].reboot()
            self.restart(id)
            confirm(self.world, id, other)
            self.apply(change(file, id, other), id)
        self.world["n0"].start()
        self.world.run(40)
        assert_that(self.node("n0").committed, equal_to(self.node("n1").committed))
        notes = [self.node(id).parts.consensus.discarded for id in ("n0", "n1")]
        (report,) = filter(None, notes)
        return report, "n0" if notes[0] else "n1"

    def test_one_revision_wins_and_the_loser_reports_its_discarded_change(self):
        report, loser = self.diverge(lambda file, id, _: with_data(file, "d0", "d1", f"by-{id}"))
        assert_that(report, contains_string(f"by-{loser} added"))
        winner = "n0" if loser == "n1" else "n1"
        assert_that(self.served(), equal_to([f"by-{winner}", "d0", "d1"]))

    def test_one_node_stands_down_after_each_removed_the_other(self):
        _, loser = self.diverge(lambda file, _, other: with_servers(file, **{other: None}))
        assert_that(self.alarms(loser), has_key("node-removed"))
        assert_that(self.served(), equal_to(["d0", "d1"]))
