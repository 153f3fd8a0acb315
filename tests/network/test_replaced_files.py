"""A daemon of the last release gets its first VIP after pip has installed this version."""

import json

from hamcrest import assert_that, contains_string, equal_to, has_entries

from tests.end_to_end.cluster import QUICK_GOSSIP
from tests.end_to_end.releases import LAST_RELEASE, ROOT, VERSIONS, install, installed_release
from tests.network.address_case import AddressTestCase
from tests.network.addresses import DATA, AddressLan


class LastReleaseLan(AddressLan):
    """The nodes run the code in `installed`. flip2 has no system, so it loads no provider."""

    def prepare(self):
        self.installed = install(installed_release(LAST_RELEASE), self.root / "installed")

    def start(self, *ids):
        super().start(*ids, environ={"PYTHONPATH": str(self.installed)})


class FirstVipTests(AddressTestCase):
    def test_old_daemon_serves_with_the_new_provider(self):
        with LastReleaseLan(config={"kernel_lease": 10_000}, **QUICK_GOSSIP) as cluster:
            install(ROOT, cluster.installed)
            changed = json.loads(cluster.write().read_text())
            changed["servers"]["flip2"]["systems"] = ["ip"]
            path = cluster.write("changed.json", **changed)
            socket = str(cluster.workspace.control("flip"))
            applied = cluster.flip("apply", str(path), "--yes", "--socket", socket)
            assert_that(applied.returncode, equal_to(0), applied.stdout + applied.stderr)
            cluster.wait(lambda: cluster.addresses("flip2"), 20, "flip2 has a VIP")
            cluster.await_settled()
            for id in ("flip", "flip1"):
                drained = cluster.flip("drain", "--socket", str(cluster.workspace.control(id)))
                assert_that(drained.returncode, equal_to(0), drained.stdout + drained.stderr)
            cluster.await_settled({"flip2": {*DATA}})
            for ip in DATA:
                cluster.client.run("ping", "-c", "1", "-w", "20", ip)
            assert_that(cluster.status("flip2"), has_entries(version=VERSIONS[LAST_RELEASE]))
            self.assert_no_traceback(cluster)


class FirstDrainTests(AddressTestCase):
    def test_old_daemon_drains_with_the_new_modules(self):
        with LastReleaseLan(config={"kernel_lease": 10_000}, **QUICK_GOSSIP) as cluster:
            install(ROOT, cluster.installed)
            changed = json.loads(cluster.write().read_text())
            changed["cluster"]["system"]["ip"]["config"]["connection_draining"] = 30_000
            path = cluster.write("changed.json", **changed)
            socket = str(cluster.workspace.control("flip"))
            for command in (("apply", str(path), "--yes"), ("drain", "--wait")):
                done = cluster.flip(*command, "--socket", socket)
                assert_that(done.returncode, equal_to(0), done.stdout + done.stderr)
            assert_that(cluster.logged("flip"), contains_string("connection draining ended"))
            self.assert_no_traceback(cluster)
