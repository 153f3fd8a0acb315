"""What an installation of the package does to the nodes of a host."""

from pathlib import Path

from hamcrest import assert_that, contains_exactly, contains_string, empty, equal_to, has_item
from twisted.trial.unittest import SynchronousTestCase

from flip.cli.maintenance import restart
from tools.maintainer.nodes import FLIP, HOME, PATIENCE, Daemon, main

UNIT = "flip.service"
OLD, NEW = (Path(HOME, "runtimes", name, "bin/python3.15") for name in ("old", "new"))
RESTART = (FLIP, "restart", "--config=/etc/flip/flip.json")


def daemon(arguments="--config /etc/flip/flip.json", python=OLD, home=HOME, **environ):
    argv = [f"{home}/bin/python3", "-s", f"{home}/bin/twistd", "-n", "flip", *arguments.split()]
    return Daemon(argv, environ, Path("/srv"), python)


def status(boot, *, ready=True):
    return {"boot": boot, "status": "active", "settled": ready}


class FakeHost:
    """A host whose units have the same daemon.

    :ivar future: the daemon and its status from a time on, which counts from the first command.
    """

    def __init__(self):
        self.units = {UNIT: "active"}
        self.present = daemon(), status("first")
        self.future = {}
        self.exits = {}
        self.forbidden, self.failed = set(), set()
        self.time = 0
        self.said, self.calls = [], []
        self.current = NEW

    def _state(self):
        past = [state for time, state in self.future.items() if self.calls and time <= self.time]
        return [self.present, *past][-1]

    def now(self):
        return self.time

    def sleep(self, seconds):
        self.time += seconds

    def say(self, text):
        self.said.append(text)

    def call(self, *command):
        self.calls.append(command)
        return self.exits.get(command[0], 0)

    def python(self):
        return self.current

    def revert(self, python):
        self.current = python
        return True

    def forbids(self, unit, action):
        return action in self.forbidden

    def running(self):
        return self.units

    def enabled(self):
        return [UNIT]

    def has_failed(self, unit):
        return unit in self.failed

    def daemon(self, unit):
        return self._state()[0]

    def status(self, options):
        return self._state()[1]


class SelectionTests(SynchronousTestCase):
    def test_node_is_selected_by_its_own_command_line_and_environment(self):
        for found, options in (
            (daemon("-c /etc/a.json --id b"), ["--config=/etc/a.json", "--id=b"]),
            (daemon("--config=a.json", FLIP_ID="c"), ["--config=/srv/a.json", "--id=c"]),
            (daemon("-c a.json --id b", FLIP_ID="c"), ["--config=/srv/a.json", "--id=b"]),
        ):
            assert_that(found.options, equal_to(options))

    def test_file_in_the_working_directory_is_the_default(self):
        found = daemon("")._replace(directory=Path(self.mktemp()).resolve())
        assert_that(found.options, empty())
        found.directory.mkdir()
        (found.directory / "flip.json").touch()
        assert_that(found.options, equal_to([f"--config={found.directory}/flip.json"]))


class UpgradeTests(SynchronousTestCase):
    def setUp(self):
        self.host = FakeHost()

    def assert_outcome(self, exit_status, phrase, change="upgraded"):
        assert_that(main(self.host, change), equal_to(exit_status))
        assert_that(self.host.said, contains_exactly(contains_string(phrase)))

    def fail_restart(self, future):
        self.host.exits[FLIP], self.host.future = restart.FAILED, future

    def test_node_is_restarted_in_place(self):
        assert_that(main(self.host, "upgraded"), equal_to(0))
        assert_that((self.host.calls, self.host.said), equal_to(([RESTART], [])))

    def test_daemon_that_is_current_is_left_alone(self):
        for found in (daemon(python=NEW), None):
            self.host.present = found, status("first")
            assert_that((main(self.host, "upgraded"), self.host.calls), equal_to((0, [])))

    def test_daemon_that_was_installed_with_pip_is_only_reported(self):
        self.host.present = daemon(home="/opt/flip"), status("first")
        self.assert_outcome(0, "does NOT use this package")
        assert_that(self.host.calls, empty())

    def test_policy_prevents_the_restart(self):
        self.host.forbidden.add("restart")
        self.assert_outcome(0, "policy-rc.d forbids")
        assert_that(self.host.calls, empty())

    def test_refusal_fails_at_once_and_spares_the_other_nodes(self):
        self.host.units = {"flip@a.service": "active", "flip@b.service": "active"}
        self.fail_restart({})
        self.assert_outcome(1, "was NOT upgraded")
        assert_that((self.host.calls, self.host.time), equal_to(([RESTART], 0)))

    def test_refused_version_is_not_the_one_that_starts_next(self):
        self.fail_restart({})
        self.assert_outcome(1, "also after a reboot")
        assert_that(self.host.current, equal_to(OLD))

    def test_refusal_warns_if_the_old_version_has_no_runtime(self):
        self.host.revert = lambda python: False
        self.fail_restart({})
        self.assert_outcome(1, "only until it stops")

    def test_slow_restart_succeeds(self):
        new = daemon(python=NEW)
        self.fail_restart({0: (new, {}), PATIENCE - 1: (new, status("second"))})
        self.assert_outcome(0, "came back late")

    def test_silence_of_a_new_daemon_is_no_refusal(self):
        self.host.present, new = (daemon(), {}), daemon(python=NEW)
        self.fail_restart({0: (new, {}), 1: (new, status("second"))})
        self.assert_outcome(0, "came back late")

    def test_node_that_does_not_come_back_fails(self):
        self.fail_restart({0: (None, {})})
        self.assert_outcome(1, "did NOT come back")

    def test_node_that_comes_back_with_the_old_version_fails(self):
        self.fail_restart({0: (daemon(), status("second"))})
        self.assert_outcome(1, "did NOT come back")

    def test_node_that_was_ready_must_become_ready_again(self):
        self.fail_restart({0: (daemon(python=NEW), status("second", ready=False))})
        self.assert_outcome(1, "did NOT come back")

    def test_node_that_was_not_ready_only_has_to_answer(self):
        self.host.present = daemon(), status("first", ready=False)
        self.fail_restart({0: (daemon(python=NEW), status("second", ready=False))})
        self.assert_outcome(0, "came back late")

    def test_starting_node_is_restarted_once_it_has_started(self):
        self.host.running = lambda: {UNIT: "active" if self.host.time >= 5 else "activating"}
        assert_that(main(self.host, "upgraded"), equal_to(0))
        assert_that((self.host.calls, self.host.time), equal_to(([RESTART], 5)))

    def test_node_that_keeps_crashing_fails(self):
        self.host.units[UNIT] = "activating"
        for found in (None, daemon(python=NEW)):
            self.host.present, self.host.said = (found, {}), []
            self.assert_outcome(1, "does NOT start")

    def test_starting_node_that_gives_up_fails(self):
        self.host.running = lambda: {} if self.host.time >= 5 else {UNIT: "activating"}
        self.assert_outcome(1, "does NOT start")

    def test_units_that_run_together_are_reported(self):
        self.host.units["flip@a.service"] = "active"
        main(self.host, "upgraded")
        assert_that(self.host.said, has_item(contains_string("conflict")))


class EnabledUnitTests(SynchronousTestCase):
    """The unit is enabled, but does not run."""

    def setUp(self):
        self.host = FakeHost()
        self.host.units = {}

    def assert_reported(self, change):
        assert_that(main(self.host, change), equal_to(0))
        assert_that(self.host.said, contains_exactly(contains_string("enabled, but NOT running")))

    def test_installation_after_a_removal_starts_it(self):
        assert_that(main(self.host, "installed"), equal_to(0))
        assert_that(self.host.calls, equal_to([("systemctl", "start", UNIT)]))

    def test_upgrade_reports_it_because_an_operator_has_stopped_it(self):
        self.assert_reported("upgraded")
        assert_that(self.host.calls, empty())

    def test_policy_prevents_the_start(self):
        self.host.forbidden.add("start")
        self.assert_reported("installed")
        assert_that(self.host.calls, empty())

    def test_upgrade_starts_it_if_it_has_failed(self):
        self.host.failed.add(UNIT)
        assert_that(main(self.host, "upgraded"), equal_to(0))
        assert_that(self.host.calls, equal_to([("systemctl", "start", UNIT)]))

    def test_failed_start_fails_the_installation(self):
        self.host.failed.add(UNIT)
        self.host.exits["systemctl"] = 1
        for change in ("installed", "upgraded"):
            assert_that(main(self.host, change), equal_to(1))
            assert_that(self.host.said.pop(), contains_string("does NOT start"))
