"""The search for hooks, and the errors for those that cannot run."""

from __future__ import annotations

import os
import re
import shlex
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from hamcrest import assert_that, contains_string, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.errors import ConfigError, HookNotFound
from flip.process.programs.call import Hook
from flip.process.programs.hooks import OWN, find_hook, find_hooks, find_notified, missing_hook
from tests.support.configuration import config, system
from tests.support.matchers import all_of, not_

SCRIPT = "#!/bin/sh\nexit 0\n"
NOTIFIED = {"": "mail", "ip": "route"}


class FindHookTests(SynchronousTestCase):
    """`find_hook` looks in five kinds of places, in order."""

    def setUp(self) -> None:
        directory = TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.root = Path(os.path.realpath(directory.name))
        self.base, self.hook_dir, self.bin = (self.root / name for name in ("etc", "hooks", "bin"))
        for path in (self.base, self.hook_dir, self.bin):
            path.mkdir()

    def find(self, hook: str) -> Hook:
        return find_hook(hook, base=self.base, hook_dir=self.hook_dir, path=str(self.bin))

    def refusal(self, hook: str) -> str:
        return str(self.assertRaises(HookNotFound, self.find, hook))

    def write(self, path: Path, text: str = SCRIPT, mode: int = 0o755) -> Path:
        path.parent.mkdir(exist_ok=True)
        path.write_text(text)
        path.chmod(mode)
        return path

    def test_search_order_is_config_dir_hook_dir_path_then_built_in(self) -> None:
        own = self.find("ip_up")
        assert_that(own, equal_to(Hook("ip_up", (sys.executable, "-IS", str(OWN / "ip_up")))))
        for directory in (self.bin, self.hook_dir, self.base):
            path = self.write(directory / "ip_up")
            assert_that(self.find("ip_up"), equal_to(Hook("ip_up", (str(path),))))

    def test_argument_list_resolves_its_first_item_and_keeps_the_rest(self) -> None:
        path = str(self.write(self.bin / "my up"))
        for arguments in ((), ("",), ("address",), ("a b", "my up")):
            hook = self.find(("my up", *arguments))
            assert_that(hook, equal_to(Hook("my up", (path,), arguments)))
            assert_that(Hook.of_record(hook.recorded), equal_to(hook._replace(name=path)))

    def test_record_of_an_earlier_version_is_read_as_the_executable(self) -> None:
        """The data point and its config follow all recorded words."""
        words = self.find("ip_down").argv
        assert_that(Hook.of_record(words), equal_to(Hook(words[-1], words, None)))

    def test_command_line_is_refused_with_the_list_to_write(self) -> None:
        for text, written in (
            ("pidof Zq81", '["pidof", "ARGUMENT"]'),
            (("pidof Zq81",), '["pidof", "ARGUMENT"]'),
            ("/bin/tell 'Zq81 unmatched", '["/bin/tell", "ARGUMENT"]'),
            ("ps ax | grep Zq81", '["sh", "-c", "COMMAND"]'),
            ("TOKEN=Zq81 tell", '["sh", "-c", "COMMAND"]'),
        ):
            assert_that(self.refusal(text), contains_string(f"write a list: {written}."))
            assert_that(self.refusal(text), not_(contains_string("Zq81")))
        assert_that(self.refusal(("pidof -x", "Zq81")), contains_string("separate item"))
        assert_that(self.refusal(("missing", "Zq81")), not_(contains_string("Zq81")))
        assert_that(self.refusal("is-missing"), contains_string("does not exist"))
        assert_that(self.refusal("tell','Zq81"), contains_string('named "tell\'...".'))
        assert_that(self.refusal("tell,Zq81 x"), not_(contains_string("Zq81")))
        assert_that(self.refusal("Zq81@host"), not_(contains_string("Zq81")))
        assert_that(missing_hook("tell Zq81").name, equal_to("tell ... (missing)"))

    def test_variable_in_place_of_the_program_is_refused_without_its_value(self) -> None:
        for program in (("TOKEN=Zq81", "tell"), "TOKEN=Zq81", ("TOKEN=a/Zq81", "tell")):
            assert_that(self.refusal(program), contains_string('["env", "NAME=VALUE"'))
            assert_that(self.refusal(program), not_(contains_string("Zq81")))

    def test_unusable_file_with_a_space_is_not_taken_for_a_command_line(self) -> None:
        self.write(self.base / "my up", mode=0o644)
        assert_that(self.refusal("my up"), contains_string("chmod +x"))

    def test_built_in_hook_in_a_list_is_refused(self) -> None:
        assert_that(self.refusal(("ip_up",)), contains_string('write "ip_up", not a list'))

    def test_absolute_path_is_not_searched_elsewhere(self) -> None:
        path = self.write(self.root / "elsewhere")
        assert_that(self.find(str(path)).argv, equal_to((str(path),)))
        assert_that(self.refusal(f"{path}.no"), not_(contains_string("hooks")))

    def test_relative_path_uses_config_dir_or_hook_dir_but_not_path(self) -> None:
        self.write(self.bin / "sub" / "up")
        assert_that(self.refusal("sub/up"), not_(contains_string(str(self.bin))))
        path = self.write(self.hook_dir / "sub" / "up")
        assert_that(self.find("sub/up").argv, equal_to((str(path),)))
        path = self.write(self.base / "sub" / "up")
        assert_that(self.find("sub/up").argv, equal_to((str(path),)))
        assert_that(self.find("../etc/sub/up").argv, equal_to((str(path),)))

    def test_relative_config_dir_gives_an_absolute_hook_path(self) -> None:
        """The daemon may change its working directory later."""
        self.write(self.base / "up")
        before = os.getcwd()
        self.addCleanup(os.chdir, before)
        os.chdir(self.root)
        hook = find_hook("up", base=Path("etc"), hook_dir=None, path="")
        assert_that(hook.argv, equal_to((str(self.base / "up"),)))

    def test_relative_and_empty_path_entries_are_ignored(self) -> None:
        self.write(self.bin / "up")
        before = os.getcwd()
        self.addCleanup(os.chdir, before)
        os.chdir(self.bin)
        self.assertRaises(
            HookNotFound, find_hook, "up", base=self.base, hook_dir=None, path=".::../bin"
        )

    def test_missing_hook_error_names_every_location(self) -> None:
        places = (self.base, self.hook_dir, self.bin, OWN)
        assert_that(
            self.refusal("nonesuch"),
            all_of(*(contains_string(f"{place}/nonesuch does not exist") for place in places)),
        )

    def test_non_executable_file_is_refused_without_a_fallback(self) -> None:
        path = self.write(self.hook_dir / "ip_up", mode=0o644)
        assert_that(self.refusal("ip_up"), contains_string(f"chmod +x {path}"))

    def test_non_executable_file_on_path_is_skipped(self) -> None:
        self.write(self.bin / "ip_up", mode=0o644)
        assert_that(self.find("ip_up").argv[-1], equal_to(str(OWN / "ip_up")))

    def test_directory_is_skipped_and_named_in_the_error(self) -> None:
        (self.base / "up").mkdir()
        assert_that(self.refusal("up"), contains_string(f"{self.base}/up is a directory"))
        path = self.write(self.hook_dir / "up")
        assert_that(self.find("up").argv, equal_to((str(path),)))

    def test_fifo_is_refused(self) -> None:
        """Reading it would block the daemon."""
        os.mkfifo(self.base / "up", 0o755)
        assert_that(self.refusal("up"), contains_string("is not a regular file"))

    def test_dangling_link_error_names_the_target(self) -> None:
        (self.base / "up").symlink_to("/nonesuch/up")
        assert_that(self.refusal("up"), contains_string("is a link to /nonesuch/up, which does"))

    def test_link_loop_is_refused(self) -> None:
        (self.base / "up").symlink_to("up")
        assert_that(self.refusal("up"), contains_string("cannot be accessed"))

    def test_link_is_run_by_its_own_name(self) -> None:
        """Multi-call binaries depend on their name."""
        self.write(self.root / "many")
        (self.base / "up").symlink_to("../many")
        assert_that(self.find("up").argv, equal_to((str(self.base / "up"),)))

    def test_script_without_a_shebang_is_refused(self) -> None:
        """The script would fail with ENOEXEC during a failover."""
        self.write(self.base / "up", "echo hello\n")
        assert_that(self.refusal("up"), contains_string("without a #! line such as #!/bin/sh"))

    def test_byte_order_mark_is_named_and_its_remedy_works(self) -> None:
        script = self.write(self.base / "up")
        for encoding in ("utf-16", "utf-8-sig"):
            script.write_text("#!/bin/sh\r\nexit 0\r\n", encoding=encoding)
            assert_that(self.refusal("up"), contains_string("byte order mark"))
        remedy = re.search(r"sed -i '.*'", self.refusal("up"))[0]
        subprocess.run([*shlex.split(remedy), script], check=True)
        subprocess.run(self.find("up").argv, check=True)

    def test_empty_file_is_refused(self) -> None:
        self.write(self.base / "up", "")
        assert_that(self.refusal("up"), contains_string("is empty"))

    def test_missing_interpreter_is_named(self) -> None:
        """The kernel would misleadingly report that the hook does not exist."""
        self.write(self.base / "up", "#!/nonesuch/python -u\n")
        assert_that(
            self.refusal("up"), contains_string("needs the interpreter /nonesuch/python, which")
        )

    def test_crlf_line_endings_are_refused(self) -> None:
        """The CR is an invisible part of the interpreter's name."""
        self.write(self.base / "up", "#!/bin/sh\r\nexit 0\r\n")
        assert_that(self.refusal("up"), contains_string("(CR LF) line endings"))

    def test_relative_interpreter_is_refused(self) -> None:
        self.write(self.base / "up", "#!python\n")
        assert_that(self.refusal("up"), contains_string("'python', which is not an absolute path"))

    def test_binary_needs_no_shebang(self) -> None:
        (self.base / "up").symlink_to(os.path.realpath(sys.executable))
        assert_that(self.find("up").name, equal_to("up"))

    def test_other_files_in_the_built_in_directory_are_not_hooks(self) -> None:
        for name in ("__init__.py", "frames.py", "__pycache__", "."):
            self.assertRaises(HookNotFound, self.find, name)

    def test_invalid_names_are_refused_without_a_crash(self) -> None:
        for name in ("", "\0", "a\0b", "x" * 5000, "\udc80", "\ud800", "new\nline"):
            self.assertRaises(HookNotFound, self.find, name)


class UnprivilegedFindHookTests(SynchronousTestCase):
    """Permission errors, which root does not get."""

    if os.geteuid() == 0:
        skip = "root may execute any file with an execute bit"

    def test_hook_that_only_other_users_may_execute_is_refused(self) -> None:
        with TemporaryDirectory() as directory:
            path = Path(directory, "up")
            path.write_text(SCRIPT)
            path.chmod(0o611)
            error = self.assertRaises(
                HookNotFound, find_hook, "up", base=Path(directory), hook_dir=None, path=""
            )
            assert_that(str(error), contains_string("cannot be executed by user"))


class NotifiedTests(SynchronousTestCase):
    """Notify programs are resolved like hooks."""

    def setUp(self) -> None:
        directory = TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.root = Path(os.path.realpath(directory.name))
        for name in ("alive", "down", "mail", "route"):
            (self.root / name).write_text(SCRIPT)
            (self.root / name).chmod(0o755)
        self.config = config(
            system(notify="route"), system("web"), notify="mail", path=self.root / "flip.json"
        )

    def test_programs_are_keyed_by_system_and_the_global_one_by_no_name(self) -> None:
        find_hooks(self.config, "")
        expected = {name: Hook(one, (str(self.root / one),)) for name, one in NOTIFIED.items()}
        assert_that(find_notified(self.config, ""), equal_to(expected))

    def test_missing_programs_are_reported_with_their_settings(self) -> None:
        for name in NOTIFIED.values():
            (self.root / name).unlink()
        error = self.assertRaises(ConfigError, find_hooks, self.config, "")
        places = [problem.place for problem in error.problems]
        assert_that(places, equal_to(["notify", "cluster.system.ip.notify"]))
