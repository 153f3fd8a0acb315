"""The guard of an exclusive system that has VIPs, and a service or a fence.

A guard releases resources when their lease expires, even if the daemon cannot. The kernel does that
for VIPs, and the guard process for hooks and units, so such a system needs both.

A call has two steps. `alive` runs the first and then the second; `down` runs them in reverse.

1. `process` runs the service's hook (`HookCall.of_service`). In a fenced system without a service,
   it gets the provider's own hook instead, so that the VIPs wait for the watchdog device.
2. `kernel` adds or removes the VIPs.

For `vip_first`, the VIPs and the service come in separate calls. The former are treated like a
system without a service, and the latter needs only step 1.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass

from twisted.internet.defer import Deferred, succeed

from flip.base.points import Point
from flip.guard.interface import Deadline, ForcedRelease, Guard, GuardHealth
from flip.process.programs.call import HookCall, HookResult
from flip.process.programs.services import run_with_service


@dataclass(frozen=True)
class ServiceGuard:
    """A `Guard` that gives each deadline to two others, which are started and stopped elsewhere.

    :param process: the guard process, which runs the service's hooks. Observers and `condition`
        refer to it alone.
    :param kernel: expires the VIPs.
    """

    process: Guard
    kernel: Guard
    fencing = None  # `process` has it

    def run(self, call: HookCall) -> Deferred[HookResult]:
        starts_service = call.event == "alive" and not call.hook.provided
        if starts_service or call.is_partial_stop:
            return self.process.run(call)
        if call.hook.service is None:  # a fenced system: give step 1 the provider's own hook
            call = call._replace(hook=call.hook._replace(service=call.hook))
        return run_with_service(call, self.process.run, self.kernel.run)

    def arm(self, deadlines: Mapping[Point, Deadline]) -> None:
        service_deadlines = {
            point: deadline._replace(down=deadline.down.of_service)
            for point, deadline in deadlines.items()
        }
        self.process.arm(service_deadlines)
        self.kernel.arm(deadlines)

    def disarm(self, points: Iterable[Point]) -> None:
        points = tuple(points)
        self.process.disarm(points)
        self.kernel.disarm(points)

    def kill(self, point: Point) -> None:
        self.process.kill(point)
        self.kernel.kill(point)

    def on_let_go(self, observer: Callable[[ForcedRelease], None]) -> None:
        self.process.on_let_go(observer)

    def on_trouble(self, observer: Callable[[str | None], None]) -> None:
        self.process.on_trouble(observer)

    def on_absence(self, observer: Callable[[bool], None]) -> None:
        self.process.on_absence(observer)

    @property
    def condition(self) -> GuardHealth:
        return self.process.condition

    def start(self) -> None: ...

    def stop(self) -> Deferred[None]:
        return succeed(None)
