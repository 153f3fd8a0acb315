"""Tests for `flip.config.paths`."""

from __future__ import annotations

import pwd
import sys
from collections.abc import Mapping
from pathlib import Path
from types import SimpleNamespace

from hamcrest import assert_that, empty, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.config.paths import Paths

BASE = Path("/etc/flip")


def make(
    settings: Mapping[str, str] | None = None,
    environ: Mapping[str, str] | None = None,
    *,
    user: int = 1000,
    id: str | None = "flip1",
) -> Paths:
    """Return the paths of flip1, for a user whose home is /home/op."""
    environ = {"HOME": "/home/op"} if environ is None else environ
    return Paths(settings or {}, id, BASE, environ, user)


class DefaultTests(SynchronousTestCase):
    """Each node has its own default paths."""

    def check(self, found: Paths, state_dir: str, control: str) -> None:
        assert_that(found.faults, empty())
        assert_that((str(found.state_dir), str(found.control)), equal_to((state_dir, control)))

    def test_root_uses_system_directories_despite_xdg_variables(self) -> None:
        self.patch(sys, "platform", "linux")
        environ = {"HOME": "/root", "XDG_STATE_HOME": "/x", "XDG_RUNTIME_DIR": "/y"}
        self.check(make({}, environ, user=0), "/var/lib/flip/flip1", "/run/flip/flip1.sock")

    def test_root_uses_var_run_on_macos(self) -> None:
        """macOS and the BSDs have no /run."""
        self.patch(sys, "platform", "darwin")
        self.check(make(user=0), "/var/lib/flip/flip1", "/var/run/flip/flip1.sock")

    def test_other_users_use_their_home_directory(self) -> None:
        directory = "/home/op/.local/state/flip/flip1"
        self.check(make(), directory, f"{directory}/control.sock")

    def test_xdg_variables_override_the_home_directory(self) -> None:
        environ = {"HOME": "/h", "XDG_STATE_HOME": "/state", "XDG_RUNTIME_DIR": "/run/user/1000"}
        self.check(make({}, environ), "/state/flip/flip1", "/run/user/1000/flip/flip1.sock")

    def test_relative_xdg_variables_are_ignored(self) -> None:
        environ = {"HOME": "/h", "XDG_STATE_HOME": "state", "XDG_RUNTIME_DIR": ""}
        directory = "/h/.local/state/flip/flip1"
        self.check(make({}, environ), directory, f"{directory}/control.sock")

    def test_home_comes_from_the_password_database_if_unset(self) -> None:
        """HOME may be unset under cron or systemd."""
        self.patch(pwd, "getpwuid", lambda user: SimpleNamespace(pw_dir=f"/home/{user}"))
        directory = "/home/1000/.local/state/flip/flip1"
        self.check(make({}, {}), directory, f"{directory}/control.sock")

    def test_user_without_a_home_must_set_state_dir(self) -> None:

        def unknown(user: int) -> None:
            raise KeyError(user)

        self.patch(pwd, "getpwuid", unknown)
        expected = ["state_dir: user 1000 has no home directory; specify an absolute path"]
        assert_that([str(fault.problem) for fault in make({}, {}).faults], equal_to(expected))
        self.check(make({"state_dir": "/s/{id}"}, {}), "/s/flip1", "/s/flip1/control.sock")


class ExplicitTests(SynchronousTestCase):
    """Paths that the file sets."""

    def test_every_id_placeholder_is_expanded(self) -> None:
        found = make({"state_dir": "/s/{id}/x-{id}", "control": "/c/{id}", "hook_dir": "/h"})
        expected = ("/s/flip1/x-flip1", "/c/flip1", "/h")
        assert_that(
            (str(found.state_dir), str(found.control), str(found.hook_dir)), equal_to(expected)
        )

    def test_hook_dir_is_unset_by_default(self) -> None:
        assert_that(make().hook_dir, equal_to(None))

    def test_relative_paths_start_at_the_configuration_file(self) -> None:
        found = make({"state_dir": "state", "hook_dir": "../hooks"})
        expected = ("/etc/flip/state", "/etc/hooks")
        assert_that((str(found.state_dir), str(found.hook_dir)), equal_to(expected))

    def test_only_a_bare_tilde_expands_to_the_home_directory(self) -> None:
        assert_that(str(make({"hook_dir": "~/hooks"}).hook_dir), equal_to("/home/op/hooks"))
        assert_that(str(make({"hook_dir": "~"}).hook_dir), equal_to("/home/op"))
        assert_that(str(make({"hook_dir": "~x"}).hook_dir), equal_to("/etc/flip/~x"))

    def test_unknown_placeholders_are_rejected(self) -> None:
        found = make({"state_dir": "/s/{ID}/{id}", "control": "/{}"})
        expected = [
            'state_dir: unknown placeholder "{ID}"; only {id} is supported',
            'control: unknown placeholder "{}"; only {id} is supported',
        ]
        assert_that([str(fault.problem) for fault in found.faults], equal_to(expected))

    def test_paths_can_be_checked_without_a_node_id(self) -> None:
        assert_that(make({"state_dir": "/s/{id}"}, id=None).faults, empty())


class SocketTests(SynchronousTestCase):
    """The path of a UNIX socket is limited in bytes."""

    def problems(self, found: Paths) -> list[str]:
        return [str(fault.problem) for fault in found.faults]

    def test_long_socket_path_is_rejected_with_its_length(self) -> None:
        assert_that(self.problems(make({"control": "/" + "x" * 99})), empty())
        long = "/" + "ö" * 50
        expected = (
            f'control: "{long}" is 101 bytes long, but a UNIX socket path is limited to 100;'
            " shorten it"
        )
        assert_that(self.problems(make({"control": long})), equal_to([expected]))

    def test_length_and_placeholder_errors_are_both_reported(self) -> None:
        assert_that(len(self.problems(make({"control": "/{x}" * 50}))), equal_to(51))

    def test_long_default_socket_path_is_rejected(self) -> None:
        found = make({}, {"HOME": "/h", "XDG_RUNTIME_DIR": "/" + "x" * 200})
        (problem,) = self.problems(found)
        expected = "is 217 bytes long, but a UNIX socket path is limited to 100; set a shorter path"
        assert_that(problem.partition('..." ')[2], equal_to(expected))
