"""Tests for the behaviour that all commands of `flip.cli` share."""

from __future__ import annotations

import argparse
import io
import os
import subprocess
import sys
from pathlib import Path

from hamcrest import assert_that, contains_string, equal_to, less_than, starts_with

from flip.cli import COMMANDS
from flip.cli.installation import keygen
from flip.errors import HookFailed
from tests.support.checkout import ROOT
from tests.support.marks import slow
from tests.support.matchers import has_item
from tests.unit.cli.case import CommandCase


class HelpTests(CommandCase):
    """Usage and help output."""

    def test_no_arguments_prints_usage(self) -> None:
        assert_that(self.flip(), equal_to(0))
        assert_that(self.out.getvalue(), starts_with("usage: flip [-h] [--version] COMMAND"))

    def test_help_lists_every_command_within_80_columns(self) -> None:
        assert_that(self.flip("--help"), equal_to(0))
        lines = self.out.getvalue().splitlines()
        for command in COMMANDS:
            assert_that(lines, has_item(starts_with(f"  {command}  ")))
        assert_that(max(map(len, lines)), less_than(81))

    def test_every_command_has_help(self) -> None:
        for command in COMMANDS:
            self.out.truncate(0)
            assert_that(self.flip(command, "--help"), equal_to(0))
            assert_that(self.out.getvalue(), contains_string(f"usage: flip {command}"))

    def test_mistaken_command_line_exits_2_with_a_hint(self) -> None:
        for line, hint in (
            ("stauts", "did you mean 'status'?"),
            ("help drian", "did you mean 'drain'?"),
            ("xyz", "'xyz'; 'flip --help' lists"),
            ("stop", "systemctl stop flip"),
            ("-c FILE status", "flip status -c ..."),
            ("--json", "flip COMMAND --json"),
        ):
            assert_that(self.flip(*line.split()), equal_to(2))
            assert_that(self.err.getvalue(), contains_string(hint))

    def test_help_is_also_a_word(self) -> None:
        for words in ((), ("status",), ("server", "add")):
            assert_that(self.flip("help", *words), equal_to(0))
            assert_that(self.out.getvalue(), contains_string(" ".join(("usage: flip", *words))))


class FailureTests(CommandCase):
    """Only a bug produces a traceback."""

    def fail_with(self, error: BaseException) -> int:
        def run(args: argparse.Namespace) -> int:
            raise error

        self.patch(keygen, "run", run)
        return self.flip("keygen")

    def test_lack_of_memory_is_reported(self) -> None:
        assert_that(self.fail_with(MemoryError()), equal_to(1))
        assert_that(self.err.getvalue(), contains_string("out of memory"))

    def test_flip_error_is_printed_as_one_line(self) -> None:
        assert_that(self.fail_with(HookFailed("(exit status 1)")), equal_to(1))
        expected = "flip keygen: A hook failed. (exit status 1)\n"
        assert_that(self.err.getvalue(), equal_to(expected))

    def test_characters_outside_the_locale_are_escaped(self) -> None:
        file = io.BytesIO()
        self.patch(sys, "stdout", io.TextIOWrapper(file, "latin-1"))
        self.patch(keygen, "run", lambda args: print("a→ü") or 0)
        assert_that(self.flip("keygen"), equal_to(0))
        assert_that(file.getvalue(), equal_to(b"a\\u2192\xfc\n"))

    def test_keyboard_interrupt_exits_130_silently(self) -> None:
        assert_that(self.fail_with(KeyboardInterrupt()), equal_to(130))
        assert_that(self.err.getvalue(), equal_to(""))

    def test_unexpected_exception_propagates(self) -> None:
        with self.assertRaises(ZeroDivisionError):
            self.fail_with(ZeroDivisionError())

    def test_invalid_configuration_is_reported_alike_by_all_commands(self) -> None:
        self.description["quorum"] = 4
        path = self.write()
        for command in ("check", "plan", "status", "retry"):
            self.err.truncate(0)
            self.err.seek(0)
            assert_that(self.flip(command, "-c", path), equal_to(2))
            assert_that(self.err.getvalue(), starts_with(f"{path}: 1 problem\n  quorum: expected"))

    def test_configuration_can_be_read_from_a_pipe(self) -> None:
        """A pipe, such as bash's ``<(...)``, can be read only once."""
        text = Path(self.write()).read_bytes()
        for command in ("plan", "simulate"):
            reading, writing = os.pipe()
            self.addCleanup(os.close, reading)
            os.write(writing, text)
            os.close(writing)
            assert_that(self.flip(command, "-c", f"/dev/fd/{reading}"), equal_to(0))
            assert_that(self.err.getvalue(), equal_to(""))


class ProcessTests(CommandCase):
    """The console script, as a process."""

    def run_flip(self, *words: str, stdout: int) -> tuple[int, str]:
        code = "import sys; from flip.cli import main; sys.exit(main())"
        done = subprocess.run(
            [sys.executable, "-c", code, *words],
            stdout=stdout,
            stderr=subprocess.PIPE,
            env={"PATH": os.defpath, "PYTHONPATH": str(ROOT)},
            text=True,
            check=False,
        )
        return done.returncode, done.stderr

    def test_closed_pipe_exits_141_silently(self) -> None:
        reading, writing = os.pipe()
        os.close(reading)
        self.addCleanup(os.close, writing)
        assert_that(self.run_flip("--help", stdout=writing), equal_to((141, "")))

    @slow
    def test_simulated_alarms_stay_off_stderr(self) -> None:
        faults = ("--kill", "flip1,flip2@5", "--confirm-down", "flip1,flip2@15")
        words = ("simulate", "-c", str(ROOT / "etc" / "flip.json"), *faults)
        assert_that(self.run_flip(*words, stdout=subprocess.DEVNULL), equal_to((0, "")))

    def test_output_to_a_full_disk_is_a_reported_failure(self) -> None:
        if not os.path.exists("/dev/full"):
            self.skipTest("this system has no /dev/full")
        with open("/dev/full", "w") as full:
            code, text = self.run_flip("version", stdout=full.fileno())
        assert_that(code, equal_to(1))
        expected = "flip: cannot write output: [Errno 28] No space left on device\n"
        assert_that(text, equal_to(expected))

    def test_help_imports_no_heavy_libraries(self) -> None:
        code = (
            "import sys; from flip.cli import main; main(['--help'])\n"
            "heavy = {'jsonschema', 'rich', 'twisted', 'msgspec', 'cryptography'}\n"
            "sys.exit(', '.join(heavy & set(sys.modules)))"
        )
        done = subprocess.run(
            [sys.executable, "-c", code],
            stdout=subprocess.DEVNULL,
            stderr=subprocess.PIPE,
            env={"PYTHONPATH": str(ROOT)},
            text=True,
            check=False,
        )
        assert_that(done.stderr.strip(), equal_to(""))
