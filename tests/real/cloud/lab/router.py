"""A cloud's network: it sends the packets for each VIP where the API says, and ignores ARP."""

from __future__ import annotations

import subprocess
import threading
import time
from collections.abc import Mapping, Sequence
from queue import SimpleQueue

Targets = Mapping[str, str | None]


class Router:
    """Changes the routes of a network namespace, which must be one of the test's own.

    :param prefix: runs a command in that namespace.
    :param translates: replace a VIP with its target, as for an Elastic IP, instead of routing it.
    :ivar propagation: the seconds for which the network lags behind the API.
    :ivar moves: each change in the API, as the VIP and its new target.
    """

    def __init__(self, prefix: Sequence[str] = (), *, translates: bool = False) -> None:
        self.propagation = 0.0
        self.moves: list[tuple[str, str | None]] = []
        self._prefix = prefix
        self._translates = translates
        self._targets: Targets = {}
        self._changes = SimpleQueue[tuple[float, Targets] | None]()
        self._thread = threading.Thread(target=self._apply_changes, daemon=True)
        self._thread.start()

    def follow(self, targets: Targets) -> None:
        """Take note of the API's state."""
        moves = [move for move in targets.items() if move not in self._targets.items()]
        if moves:
            self.moves += moves
            self._targets = targets
            self._changes.put((time.monotonic() + self.propagation, targets))

    def close(self) -> None:
        self._changes.put(None)
        self._thread.join()

    def _apply_changes(self) -> None:
        for due, targets in iter(self._changes.get, None):
            time.sleep(max(0.0, due - time.monotonic()))
            if self._translates:
                self._translate(targets)
            else:
                self._route(targets)

    def _route(self, targets: Targets) -> None:
        lines = (
            f"route replace {vip} via {target}" if target else f"route replace blackhole {vip}"
            for vip, target in targets.items()
            if ":" not in f"{vip} {target}"  # the lab routes only IPv4
        )
        self._run("\n".join(lines), "ip", "-batch", "-")

    def _translate(self, targets: Targets) -> None:
        """Translate without connection tracking, which would keep a flow at its old target.

        Replies keep their source, so the client must not connect its socket.
        """
        rules = "".join(
            f"ip daddr {vip} ip daddr set {target}; " if target else f"ip daddr {vip} drop; "
            for vip, target in targets.items()
        )
        chain = f"chain vips {{ type filter hook prerouting priority -200; {rules} }}"
        script = f"add table ip cloud; flush table ip cloud; table ip cloud {{ {chain}; }}"
        self._run(script, "nft", "-f", "-")

    def _run(self, script: str, *command: str) -> None:
        subprocess.run([*self._prefix, *command], input=f"{script}\n", text=True, check=True)
