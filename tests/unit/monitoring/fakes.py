"""A fake runner of notify programs."""

from twisted.internet.defer import Deferred, succeed

from flip.errors import HookFailed
from flip.process.programs.call import EventCall, HookResult


class FakePrograms:
    """Records notify calls, which run until the test ends them."""

    def __init__(self) -> None:
        self.delivered: list[tuple[str, str]] = []
        self.calls: list[EventCall] = []
        self.running: list[Deferred[HookResult]] = []
        self.ended = False

    def tell(self, call: EventCall) -> Deferred[HookResult]:
        self.calls.append(call)
        self.delivered.append((call.hook.name, call.variables["FLIP_TEXT"]))
        self.running.append(Deferred())
        return self.running[-1]

    def end_all(self) -> Deferred[None]:
        self.ended = True
        return succeed(None)

    def end(self, error: str | None = None) -> None:
        """End the oldest running call, with a failure if `error` is given."""
        done = self.running.pop(0)
        if error is None:
            done.callback(HookResult(0.1))
        else:
            done.errback(HookFailed(error))
