"""The record of a client that writes through the VIP of a `PrimaryLab`."""

import time
from itertools import pairwise

from tests.real.interop.primary_lab import VIP, A


class Writer:
    """Writes until the lab is closed. Times are seconds of the wall clock."""

    def __init__(self, lab):
        self._lab = lab
        self._log = lab.root / "writes"
        command = lab.databases[A].client_command("write", VIP)
        lab.spawn(lab.client.command(*command), self._log)
        self.await_write()

    def acknowledged(self, since=0.0):
        """Return the time of each successful write, by its number."""
        *lines, _unfinished = self._log.read_text().split("\n")
        times = {int(number): float(at) for number, at in map(str.split, lines)}
        return {number: at for number, at in times.items() if at >= since}

    def await_write(self):
        """Wait until a write that begins from now on has succeeded."""
        now = time.time()
        self._lab.wait(lambda: len(self.acknowledged(now)) > 1, 10, "a write through the VIP")

    def outage(self, since):
        """Return the longest time between two successful writes."""
        times = (since, *self.acknowledged(since).values())
        return max(later - earlier for earlier, later in pairwise(times))

    def lost(self, database, since=0.0):
        """Return the acknowledged writes that a database lacks."""
        acknowledged = set(self.acknowledged(since))
        return acknowledged - database.numbers()
