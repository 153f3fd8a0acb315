"""New settings are refused while a member runs an older release, on simulated nodes."""

from hamcrest import (
    assert_that,
    contains_string,
    equal_to,
    has_item,
    has_key,
    not_,
    string_contains_in_order,
)

from flip.membership import service
from flip.wire.messages import RestartState
from tests import phrases
from tests.reconfiguration.case import (
    ReconfigurationCase,
    addresses,
    with_data,
    with_servers,
    with_system,
)

VERIFY = {"run": "test"}
REFUSED = string_contains_in_order("cluster.system.ip.order", "version on n2", phrases.UNSUPPORTED)


class OlderNodeTests(ReconfigurationCase):
    def begin_mixed(self, *, founded=True):
        self.running(founded=founded)
        self.ordered = with_system(self.file, order=["n1"])
        self.downgrade("n2")

    def downgrade(self, id, restart=RestartState.UNSUPPORTED):
        """Make a node look like an older one to its peers."""
        node = self.node(id)
        node.parts.membership.own._publish(frozenset(), restart=restart, features=0, files=b"")
        if restart == RestartState.UNSUPPORTED:
            self.patch(node.parts.consensus._host, "annotate", lambda answer: answer)
        self.world.run(1)
        self.forget_features(id)

    def forget_features(self, id):
        for peer in self.world.machines:
            self.node(peer).parts.membership.roster[id].features = 0

    def test_previous_release_refuses_only_the_latest_settings(self):
        self.running()
        self.downgrade("n2", RestartState.SUPPORTED)
        error = self.refused(self.apply, with_system(self.file, verify=VERIFY), force=True)
        assert_that(error, string_contains_in_order("ip.verify", "version on n2 does not"))
        assert_that(
            self.apply(with_system(self.file, order=["n1"]))["outcome"], equal_to("decided")
        )
        assert_that(self.alarms("n0"), not_(has_key("node-outdated")))

    def test_truncated_records_do_not_make_a_node_look_older(self):
        """A node's own answer counts, and so does any complete record of its run."""
        self.running()
        self.forget_features("n2")
        verified = with_system(self.file, verify=VERIFY)
        assert_that(self.apply(verified)["outcome"], equal_to("decided"))
        self.node("n2").parts.membership.own._publish(frozenset(), features=0)
        self.world.run(1)
        assert_that(self.alarms("n0"), not_(has_key("node-outdated")))
        self.forget_features("n2")
        assert_that(self.alarms("n0")["node-outdated"], contains_string("ip.verify"))

    def test_features_of_an_earlier_run_do_not_count(self):
        self.running()
        self.patch(service, "SERVICES", 0)
        self.restart("n2")
        self.world.run(5)
        error = self.refused(self.apply, with_system(self.file, verify=VERIFY))
        assert_that(error, contains_string("version on n2"))

    def test_standby_setting_is_refused_while_a_member_of_the_last_release_runs_or_is_down(self):
        self.running()
        self.patch(service, "ROLE_ANSWERS", 0)
        self.restart("n2")
        self.world.run(5)
        check = {"http": "http://127.0.0.1/", "role": True, "standby": 503}
        changed = with_system(self.file, type="failover", check=check)
        refusal = string_contains_in_order("check.standby", "n2", phrases.UNSUPPORTED)
        assert_that(self.refused(self.apply, changed, force=True), refusal)
        self.world["n2"].reboot()
        self.world.run(5)
        assert_that(self.refused(self.apply, changed, force=True), refusal)
        verified = with_system(self.file, verify=VERIFY)
        assert_that(self.apply(verified)["outcome"], equal_to("decided"))

    def test_hold_in_an_exclusive_system_is_refused_although_each_value_is_supported(self):
        self.running()
        self.patch(service, "EXCLUSIVE_HOLD", 0)
        self.restart("n2")
        self.world.run(5)
        both = with_system(self.file, exclusive=True, on_isolation="hold")
        refusal = string_contains_in_order("ip.on_isolation", "n2", phrases.UNSUPPORTED)
        for half in ({"on_isolation": "hold"}, {"exclusive": True, "on_isolation": "release"}):
            assert_that(self.apply(with_system(self.file, **half))["outcome"], equal_to("decided"))
            self.world.run(10)
            assert_that(self.refused(self.apply, both, force=True), refusal)

    def test_a_shared_check_is_refused(self):
        self.running()
        self.patch(service, "EXCLUSIVE_HOLD", 0)
        self.restart("n2")
        self.world.run(5)
        changed = with_system(self.file, check={"tcp": "127.0.0.1:80", "shared": True})
        refusal = string_contains_in_order("check.shared", "n2", phrases.UNSUPPORTED)
        assert_that(self.refused(self.apply, changed, force=True), refusal)

    def test_connection_draining_is_refused_until_the_last_node_is_upgraded(self):
        self.running(addresses())
        older = self.patch(service, "MAINTENANCE", 0)
        self.restart("n2")
        changed = with_system(self.file, config={"interface": "eth0", "connection_draining": 5000})
        refusal = string_contains_in_order("config.connection_draining", "n2", phrases.UNSUPPORTED)
        assert_that(self.refused(self.apply, changed, force=True), refusal)
        older.restore()
        self.restart("n2")
        assert_that(self.apply(changed)["outcome"], equal_to("decided"))

    def test_alert_is_refused_until_the_last_node_is_upgraded(self):
        self.running()
        older = self.patch(service, "ALERTS", 0)
        self.restart("n2")
        changed = self.file | {"alert": {"mail": "root"}}
        refusal = string_contains_in_order("alert", "n2", phrases.UNSUPPORTED)
        assert_that(self.refused(self.apply, changed, force=True), refusal)
        assert_that(self.refused(self.reload, "n0", changed), refusal)
        supported = with_system(self.file, vip_first=False)
        assert_that(self.apply(supported)["outcome"], equal_to("decided"))
        older.restore()
        self.restart("n2")
        assert_that(self.apply(changed)["outcome"], equal_to("decided"))

    def test_disable_is_refused(self):
        self.running()
        self.patch(service, "MAINTENANCE", 0)
        self.restart("n2")
        request = {"system": "ip", "disabled": True, "force": True}
        refusal = self.refused(self.result, self.node().disable_command.commit(request))
        assert_that(refusal, string_contains_in_order("disabled", "n2", phrases.UNSUPPORTED))

    def assert_unordered(self):
        assert_that(self.node().config.systems["ip"].order, equal_to(()))

    def test_new_setting_is_refused_by_apply_force_and_reload(self):
        """Other changes still work."""
        self.begin_mixed()
        for options in ({}, {"dry": True}, {"force": True}):
            assert_that(self.refused(self.apply, self.ordered, **options), REFUSED)
        assert_that(self.refused(self.reload, "n0", self.ordered), REFUSED)
        assert_that(self.apply(with_data(self.file, "d0"))["outcome"], equal_to("decided"))
        self.assert_unordered()

    def test_local_reload_and_restart_do_not_apply_a_new_setting(self):
        self.begin_mixed(founded=False)
        assert_that(self.refused(self.reload, "n0", self.ordered), REFUSED)
        self.restart("n1", self.ordered)
        self.restart("n0")
        self.world.run(15)
        assert_that(self.alarms("n0")["config-uncommitted"], REFUSED)
        self.assert_unordered()

    def test_older_node_that_is_down_blocks_the_setting_until_removed(self):
        self.begin_mixed()
        self.world["n2"].reboot()
        self.world.run(5)
        error = self.refused(self.apply, self.ordered, force=True)
        assert_that(error, string_contains_in_order("last seen", "n2", phrases.UNSUPPORTED))
        assert_that(self.apply(with_servers(self.ordered, n2=None))["outcome"], equal_to("decided"))

    def test_node_of_unknown_version_causes_only_a_warning(self):
        world = self.running()
        for machine in world.machines.values():
            machine.reboot()
        world.start("n0", "n1")
        world.run(10)
        answer = self.apply(with_system(self.file, order=["n1"]))
        assert_that(answer["doubts"], has_item(contains_string("version on n2 is unknown")))

    def test_later_downgrade_raises_an_alarm_but_allows_other_changes(self):
        self.running()
        ordered = with_system(self.file, order=["n1"])
        self.apply(ordered)
        self.downgrade("n2")
        message = self.alarms("n0")["node-outdated"]
        assert_that(message, string_contains_in_order("n2", "cluster.system.ip.order"))
        self.apply(with_data(ordered, "d0"))
        self.apply(self.file)
        assert_that(self.alarms("n0"), not_(has_key("node-outdated")))
