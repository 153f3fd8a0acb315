"""Real nodes whose programs are argument lists."""

from hamcrest import assert_that, contains_string, equal_to, not_

from tests.real.end_to_end.case import DaemonTestCase

SECRET = "Zq81 *"
RECORD = 'IFS="|"; echo "$FLIP_EVENT|$FLIP_DATUM|$*" >> "$(dirname "$0")/calls"'


class ArgumentListTests(DaemonTestCase):
    """A single node."""

    def setUp(self):
        self.nodes = nodes = self.cluster(quorum=1)
        del nodes.servers["flip1"], nodes.servers["flip2"]
        self.record = nodes.hook("record", RECORD)
        nodes.system.update(alive=self.args("up"), down=self.args("off"), data=[["a", "b"]])

    def args(self, name):
        return [self.record, name, "", SECRET]

    def calls(self):
        path = self.nodes.root / "hooks" / "calls"
        return path.read_text().splitlines() if path.exists() else []

    def await_calls(self, *calls):
        expected = {f"{call}||{SECRET}" for call in calls}
        self.nodes.wait(lambda: expected <= {*self.calls()}, 10, lambda: f"{self.calls()}")

    def kill(self):
        self.await_calls("alive|a|up", "alive|b|up")
        (self.nodes.root / "hooks" / "calls").unlink()
        self.nodes.kill("flip")

    def test_programs_get_exact_arguments_that_are_never_shown(self):
        nodes = self.nodes
        nodes.configuration["notify"] = self.args("all")
        nodes.system.update(
            {name: self.args(name) for name in ("verify", "on_acquire", "notify")},
            check={"run": self.args("run")},
            check_interval=100,
            on_release=["false", SECRET],
        )
        nodes.start("flip")
        self.await_calls("alive|b|up", "check|b|verify", "check||run", "acquire||on_acquire")
        self.await_calls("taken||all", "taken||notify")
        nodes.system.update(alive=self.args("new"), data=["c"])
        file = ("-c", str(nodes.write()), "--id", "flip")
        done = nodes.flip("reload", *file)
        assert_that((done.returncode, done.stderr), equal_to((0, "")))
        self.await_calls("down|b|off", "down|a|off", "alive|c|new")
        nodes.await_log("flip", "false: exit status 1")
        shown = [done.stdout, nodes.logged("flip"), str(nodes.status("flip"))]
        shown.append(nodes.flip("check", "--json", *file).stdout)
        assert_that("\n".join(shown), not_(contains_string(SECRET)))

    def test_removed_data_point_is_released_after_a_crash(self):
        """The state database keeps the arguments that release a data point."""
        self.nodes.system["on_release"] = self.args("gone")
        self.nodes.system["on_acquire"] = self.args("got")
        self.nodes.start("flip")
        self.await_calls("acquire||got")
        self.kill()
        self.nodes.system.update(alive="true", down="true", data=["c"])
        del self.nodes.system["on_release"]
        self.nodes.start("flip")
        self.await_calls("down|a|off", "down|b|off", "release||gone")

    def test_lease_watchdog_passes_the_arguments_of_down(self):
        self.nodes.system.update(exclusive=True, hook_timeout=3000)
        self.nodes.start("flip")
        self.kill()
        self.await_calls("down|a|off", "down|b|off")
