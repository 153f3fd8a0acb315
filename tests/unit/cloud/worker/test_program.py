"""The driver for other clouds, with real programs."""

from hamcrest import assert_that, equal_to

from tests.support.marks import needs_processes
from tests.support.waiting import wait_until
from tests.unit.cloud.worker.case import WorkerCase, is_running

MARKS = [needs_processes]

VIPS = ["198.51.100.7", "2001:db8::7"]


class ProgramTests(WorkerCase):
    def worker(self, script, *arguments, **fields):
        program = self.directory / "cloud"
        program.write_text(f"#!/bin/sh\ncd {self.directory}\n{script}\n")
        program.chmod(0o700)
        return self.start({}, run=["./cloud", *arguments], addresses=VIPS, **fields)

    def test_program_gets_its_arguments_the_node_and_the_private_variables(self):
        self.write_variables({"PIN": "1234"})
        worker = self.worker('echo "$* $FLIP_NODE $FLIP_NODE_IP $PIN" >> calls', "--zone=1")
        worker.do("read")
        worker.do("assign", VIPS[0])
        self.file.unlink()
        worker.do("rehearse", VIPS[1])
        expected = [
            "--zone=1 read 198.51.100.7 2001:db8::7 a 127.0.0.1 1234",
            "--zone=1 assign 198.51.100.7 a 127.0.0.1 1234",
            "--zone=1 rehearse 2001:db8::7 a 127.0.0.1 ",
        ]
        assert_that((self.directory / "calls").read_text().splitlines(), equal_to(expected))

    def test_read_accepts_any_spelling_and_ignores_other_addresses(self):
        worker = self.worker(r"printf '10.0.0.1 2001:DB8:0::7/128\r\n198.51.100.7/32\n'")
        assert_that(worker.routed(), equal_to(VIPS))

    def test_other_output_is_an_error_and_no_answer(self):
        reply = self.worker("""echo '{"error": "denied"}'""").call("read")
        self.assert_fails(reply, "only addresses", is_lasting=True)

    def test_failure_has_the_last_lines_without_secrets(self):
        self.write_variables({"PIN": "1234"})
        script = r'printf "%0200d\n{\n  $PIN $1 ${1#*=}\n}\n" 0 >&2; exit 3'
        worker = self.worker(script, "--key=9876")
        expected = "assign: ./cloud exited with 3: { (hidden) (hidden) (hidden) }"
        assert_that(worker.call("assign", VIPS[0]).error, equal_to(expected))

    def test_missing_program_is_a_lasting_error(self):
        reply = self.start({}, run=["./absent"]).call("read")
        self.assert_fails(reply, "absent", is_lasting=True)

    def test_program_that_hangs_is_killed_with_its_children(self):
        worker = self.worker("sleep 600 & echo $! > pid; wait", "it's secret", timeout=1)
        assert_that(worker.call("read").error, equal_to("read: ./cloud timed out after 1 s"))
        self.await_end_of_child()

    def test_program_does_not_outlive_the_worker(self):
        """It would otherwise have no timeout, and could assign an address at any later time."""
        worker = self.worker("sleep 600 & echo $! > new; mv new pid; wait")
        worker.begin("assign", VIPS[0])
        wait_until((self.directory / "pid").exists, "the program runs")
        worker.process.communicate()
        self.await_end_of_child()

    def await_end_of_child(self):
        pid = (self.directory / "pid").read_text().strip()
        wait_until(lambda: not is_running(pid), "the program's child has ended", 20)
