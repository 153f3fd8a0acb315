"""The review of a change takes time, during which other changes can be committed."""

from itertools import count

from hamcrest import assert_that, equal_to, greater_than
from twisted.internet.defer import Deferred

from tests.simulated.scenarios.case import larger
from tests.simulated.scenarios.command_line_case import CommandLineCase
from tests.support.samples import sampled


class RemovalTests(CommandLineCase):
    def remove_twice(self, step):
        """Remove n3 through n1 while n0 is in a step of the same change; return n0's results."""
        self.launch(larger(4, 6))
        commands, steps = self.world["n0"].running_node.parts.config_commands, count()
        real, gate, results = commands._reloader.in_thread, Deferred(), []

        def in_thread(*call):
            return gate.addCallback(lambda _: real(*call)) if next(steps) == step else real(*call)

        patch = self.patch(commands._reloader, "in_thread", in_thread)
        commands.apply({"file": larger(3, 6)}).addBoth(results.append)
        self.world.run(5)
        patch.restore()
        if results:
            return None  # there are fewer steps
        self.request("n1", "apply", file=larger(3, 6), timeout=60)
        self.world.run(15)
        gate.callback(None)
        self.world.run_until(lambda: bool(results), 60)
        return results

    @sampled(1, small=5)
    def test_member_may_leave_during_any_step(self, stride):
        for step in count(0, stride):
            if (results := self.remove_twice(step)) is None:
                break
            assert_that(type(results[0]), equal_to(dict), f"step {step}: {results[0]}")
        assert_that(step, greater_than(5))
