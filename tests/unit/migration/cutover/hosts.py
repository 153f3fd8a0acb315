"""Hosts whose cutover commands run against each other on one virtual clock.

Each command has a thread, because it blocks, but only one thread runs at any time. The daemons
follow one rule: a VIP that no running daemon has is taken by one that has waited long enough.
"""

from itertools import count
from threading import Lock, Thread

from flip.errors import CutoverFailed, FlipError, RollbackFailed
from flip.migration.cutover.daemons import FlipDaemon, ManagedDaemon
from flip.migration.cutover.peers import CutoverPeers, CutoverState
from flip.migration.cutover.procedure import Cutover, vet
from flip.migration.cutover.vrrp import Advertisement
from tests.unit.kernel.fake import on

OLD, NEW = "keepalived", "flip"
TIMEOUT = 20
TAKEOVER = 0.6  # seconds until a standby takes a VIP
LONGEST = 1000  # seconds after which a command is taken to hang


class Killed(BaseException):
    """Unwinds the thread of a command that has died."""


class Lan:
    """The hosts, the clock, and the ground truth.

    :param owners: the VIPs of each host; a standby has none.
    :ivar violations: what the clients would have noticed.
    """

    def __init__(self, old=OLD, **owners):
        self.now, self.violations, self.old = 0.0, set(), old
        self.new = NEW if old == OLD else OLD
        self.homes = {ip: id for id, ips in owners.items() for ip in ips}
        self.hosts = {id: FakeHost(self, id, ips) for id, ips in owners.items()}
        self._vacant, self._order, self._sleepers = {}, count(), []

    def seconds(self):
        return self.now

    def run(self):
        """Run the command on every host that is not omitted; return the exit statuses."""
        hosts = [host for host in self.hosts.values() if not host.omitted]
        threads = [Thread(target=self._command, args=(host,), daemon=True) for host in hosts]
        self._sleepers = [(host.delay, next(self._order), host) for host in hosts]
        for thread in threads:
            thread.start()
        self._switch()
        for thread in threads:
            thread.join()
        for host in hosts:
            if host.bug is not None:
                raise host.bug
        return {host.id: host.status for host in hosts}

    def sleep(self, host, seconds):
        self._sleepers.append((self.now + max(seconds, 0.001), next(self._order), host))
        self._switch()
        host.turn.acquire()
        assert self.now < LONGEST, f"the command on {host.id} hangs"

    def _command(self, host):
        host.turn.acquire()
        try:
            host.command()
        except Killed:
            pass
        except Exception as error:  # noqa: BLE001
            host.bug = error  # `run` raises it
        finally:
            self._switch()

    def _switch(self):
        self.observe()
        if self._sleepers:
            self._sleepers.remove(first := min(self._sleepers))
            self.now, _, host = first
            host.turn.release()

    def observe(self):
        """Let the daemons act, and note what is wrong."""
        for ip, home in self.homes.items():
            owner = self.hosts[home]
            self._elect(ip, owner)
            if not owner.dead and ip not in owner.added | owner.held:
                self.violations.add(f"{home} does not answer for {ip}")
        for host in self.hosts.values():
            if len(host.running) > 1:
                self.violations.add(f"two daemons run on {host.id}")

    def _elect(self, ip, owner):
        """Add and remove a VIP as the running daemons would."""
        hosts = self.hosts.values()
        rivals = [one for one in hosts if one.running and one is not owner and ip in one.served]
        if owner.running and ip in owner.served and not rivals:
            owner.added.add(ip)
            self._vacant.pop(ip, None)
        elif owner.running & {name for one in rivals for name in one.running}:
            if owner.preempts or not any(ip in one.added for one in rivals):
                owner.added.add(ip)
                self._vacant.pop(ip, None)
                for one in rivals:
                    one.added.discard(ip)
        elif not rivals:
            self._vacant.pop(ip, None)
        else:
            if owner.running:
                owner.added.add(ip)
            if self.now - self._vacant.setdefault(ip, self.now) >= rivals[0].takeover:
                rivals[0].take(ip)


class FakeHost:
    """Implements `CutoverHost`, and stands for the scope and the socket of its command too.

    :ivar steps: the operations so far; `faults` maps an index or a name of one to a kind of fault.
    :ivar served: the VIPs in the files of its daemons; `vips` has those of flip's.
    """

    def __init__(self, lan, id, ips):
        self.lan, self.id = lan, id
        self.running, self.added, self.held, self.muted = {lan.old}, set(ips), set(), set()
        self.served = set(lan.homes)
        self.macs, self.muted_macs = {}, set()
        self.vips = {ip: (ip, ip) for ip in lan.homes}
        self.plan, self.refusal, self.delay, self.takeover = "plan", None, 0.0, TAKEOVER
        self.omitted, self.preempts, self.deaf_to = False, True, lambda datagram: False
        self.steps, self.faults, self.lines, self.queue = [], {}, [], []
        self.status = self.error = self.bug = self.cutover = self.advertisers = self._serve = None
        self.routes, self.spared, self.dead = {OLD: set(), NEW: set()}, set(), False
        self.confirm, self.turn = lambda: None, Lock()
        self.turn.acquire()

    def command(self):
        lan, addresses = self.lan, self.present()
        others = {id: id for id, one in lan.hosts.items() if one is not self and not one.omitted}
        state = CutoverState(self.id, self.plan, bool(addresses))
        self.peers = CutoverPeers(state, (self.id, 1), others, ["k"], clock=lan.seconds, sock=self)
        daemons = {OLD: FakeKeepalived(self), NEW: FakeFlip(self)}
        try:
            vet(self._check, self.peers, self, lan.seconds, self.lines.append)
            self.cutover = Cutover(
                self, self.peers, daemons[lan.old], daemons[lan.new], addresses,
                first=False, timeout=TIMEOUT, say=self.lines.append, host=self, clock=lan.seconds,
                confirm=self.confirm,
            )  # fmt: skip
            self.cutover.run()
            self.status = 0
        except FlipError as error:
            self.status, self.error = 3 if isinstance(error, RollbackFailed) else 1, error.details
        self.ended = lan.now

    def take(self, ip):
        self.added.add(ip)
        if ip not in self.muted and not any(one.dead for one in self.lan.hosts.values()):
            self.lan.violations.add(f"{self.id} has taken {ip}")
        if OLD in self.running:
            self._advertise({ip}, 100)

    def _advertise(self, ips, priority):
        interval = max(one.takeover for one in self.lan.hosts.values())
        for host in self.lan.hosts.values():
            if host.advertisers is not None:
                sent = Advertisement(self.id, priority, interval, frozenset(ips))
                host.advertisers.hear(sent, own=host is self)

    def _step(self, name, seconds=0.05):
        """Spend the time of an operation, and suffer its fault; return whether it is to fail."""
        if self.dead:
            raise Killed
        fault = self.faults.pop(len(self.steps), None) or self.faults.pop(name, None)
        self.steps.append(name)
        if fault == "death":
            self.dead, self.held = True, set()
            raise Killed
        if fault == "interrupt" and self.cutover is not None:
            self.cutover.interrupted = True
        end = self.lan.now + {"hang": 17, "slow": 2}.get(fault, seconds)
        while self.lan.now < end:
            (self._serve or self.wait)(min(0.5, end - self.lan.now))
        return fault in ("failure", "hang")

    def _do(self, name):
        if self._step(name):
            raise CutoverFailed(f"Cannot {name}.")

    def _check(self):
        self._do("check")
        if self.refusal is not None:
            raise CutoverFailed(self.refusal)

    # CutoverHost

    def wait(self, seconds):
        if self.dead:
            raise Killed
        self.lan.sleep(self, seconds)

    def meanwhile(self, work, serve):
        self._serve = serve
        try:
            return work()
        finally:
            self._serve = None

    def run(self, command, timeout):
        verb, name = command
        if self._step(f"{verb} {name}", 0.2):
            return f"Cannot {verb} {name}."
        if verb == "start":
            self.running.add(name)
        else:
            if name not in self.spared:
                self.lan.violations.add(f"the services of {name} have stopped on {self.id}")
            self.running.discard(name)
            if name == OLD:
                self._advertise(self.added, 0)
            self.added.clear()
        self.lan.observe()
        late = self._step(f"end of {verb} {name}")
        return f"Cannot {verb} {name}." if late else None

    def hold(self, addresses, cleanup):
        self._do("hold")
        self.held = {one.ip for one in addresses}
        cleanup.callback(self._do, "release")
        cleanup.callback(self.held.clear)

    def overhear(self, advertisers, cleanup):
        self.advertisers = advertisers

    def stop_serving(self):
        self.advertisers = None

    def announce(self):
        pass

    def mute(self, ips, cleanup, macs=()):
        self.muted = set(ips)
        self.muted_macs = set(macs)
        cleanup.callback(self._do, "unmute")
        cleanup.callback(self.muted.clear)
        self._step("mute")

    def may_masquerade(self):
        return not self._step("list the ruleset")

    def keep_masqueraded(self, ips, attend, seconds):
        attend()

    def remove(self, addresses):
        self._serve = lambda seconds: (self.wait(seconds), self.peers.exchange())
        try:
            self._do("remove")
        finally:
            self._serve = None

    def permanent_ips(self):
        return self.added | self.held

    def keepalived_routes(self):
        return self.routes[OLD]

    def lasting_routes(self):
        return {route for name in self.running for route in self.routes[name]}

    # CutoverScope

    def present(self):
        return [on(ip) for ip in sorted(self.added & self.vips.keys())]

    def points(self, addresses):
        return {self.vips[one.ip] for one in addresses}

    def virtual_macs(self, ips):
        return {self.macs[ip] for ip in ips if ip in self.macs}

    # socket

    def setblocking(self, blocking):
        pass

    def bind(self, address):
        pass

    def sendto(self, datagram, address):
        host = self.lan.hosts[address[0]]
        if not self.dead and not host.deaf_to(datagram):
            host.queue.append(datagram)

    def recv(self, size):
        if not self.queue:
            raise BlockingIOError
        return self.queue.pop(0)


class FakeKeepalived(ManagedDaemon):
    def __init__(self, host):
        super().__init__(OLD, ("start", OLD), ("stop", OLD))
        self._host = host

    def is_running(self):
        return OLD in self._host.running

    def spare_services(self, points, cleanup):
        self._host.spared.add(OLD)


class FakeFlip(FlipDaemon):
    def __init__(self, host):
        super().__init__(None, ("start", NEW), ("stop", NEW))
        self._host = host

    def is_running(self):
        return NEW in self._host.running

    def spare_services(self, points, cleanup):
        self._host.spared.add(NEW)

    def awaited(self, points):
        return None

    def needs_peers(self, points):
        return False
