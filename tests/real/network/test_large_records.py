"""The last release accepts a record that exceeds its `max_packet`."""

from flip.cli.demo.scenario import IDS
from tests.real.end_to_end.releases import LAST_RELEASE, installed_release
from tests.real.network.address_case import AddressTestCase
from tests.real.network.addresses import AddressLan
from tests.support.marks import first_tier
from tests.support.required import require

MARKS = [first_tier]  # guarantees

SYSTEMS = {f"{'long-name-' * 5}{number}": f"10.77.0.{number}" for number in range(101, 141)}
SUCCESSOR, OWNER = IDS[:2]
NO_TCP = (
    "add table inet fault; add chain inet fault in { type filter hook input priority 0; };"
    " add rule inet fault in meta l4proto tcp drop"
)


class MixedLan(AddressLan):
    """Only the owner of all VIPs runs this version."""

    def __init__(self):
        super().__init__(list(SYSTEMS.values()), system={"type": "failover"})
        systems = {name: self.system | {"data": [vip]} for name, vip in SYSTEMS.items()}
        self.configuration["cluster"]["system"] = systems
        for id in (SUCCESSOR, OWNER):
            self.servers[id]["systems"] = list(SYSTEMS)

    def start(self):
        for id in IDS:
            environ = {} if id == OWNER else {"PYTHONPATH": str(installed_release(LAST_RELEASE))}
            super().start(id, environ=environ)

    def await_start(self):
        self.await_ready(*IDS)
        self.await_on(OWNER, set(self.data))


class LargeRecordTests(AddressTestCase):
    def test_last_release_learns_of_a_drain_without_tcp(self):
        require("nft")
        with MixedLan() as lan:
            for host in lan.hosts.values():
                host.run("nft", NO_TCP)
            lan.flip("drain", "--socket", str(lan.workspace.control(OWNER)))
            lan.await_on(SUCCESSOR, set(lan.data))
            self.assert_no_traceback(lan)
