"""Ordinary operation logs nothing at warning level or above, in any kind of system."""

from hamcrest import assert_that, empty

from tests.cluster.log_case import FILES, LogCase
from tests.reconfiguration.case import data_of, with_data, with_system

PAUSE = 15.0  # seconds between an operator's steps; longer than a lease


class QuietLogTests(LogCase):
    def operate(self, name):
        self.file = FILES[name]
        self.world = self.cluster(self.file)
        self.world.agree(self.file)
        noise = []
        for step in (self.start, self.drain, self.stop, self.upgrade, self.change, self.stop_all):
            step()
            noise += (f"{step.__name__}: {line}" for line in self.warnings())
            self.logs.clear()
        assert_that(noise, empty(), "\n".join(noise))

    def start(self):
        for id in self.world.machines:
            self.world.start(id)
            self.world.run(PAUSE)

    def drain(self):
        self.inject(f"drain {min(self.world.machines)}", PAUSE, then=5)

    def stop(self):
        for id in self.world.machines:
            # No other node can serve for a primary, so a longer stop is an outage.
            is_primary = self.file is FILES["role"] and id == "n0"
            self.inject(f"leave {id}", 3 if is_primary else PAUSE, then=5)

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

    def stop_all(self):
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
