"""What commands tell an operator about simulated nodes."""

from __future__ import annotations

from tests.simulated.scenarios.case import larger
from tests.simulated.scenarios.command_line_case import CommandLineCase


class MessageTests(CommandLineCase):
    def output(self, line, id="n0"):
        for stream in (self.out, self.err):
            stream.seek(0)
            stream.truncate()
        self.on(id, line)
        return " ".join((self.out.getvalue() + self.err.getvalue()).split())

    def test_single_node_and_data_point_are_singular(self):
        self.launch(larger(1, 1))
        self.assertIn("healthy: 1 node online, 1 data point served", self.output("health"))

    def test_node_in_the_place_of_a_system_is_recognized(self):
        self.start()
        for line in (
            *(f"{command} n1" for command in ("drain", "undrain", "pause", "resume", "retry")),
            "release --force n1 d0",
            "data add n1 d9",
            "data remove n1 d0",
            "move n1 d0",
            "move d0 n2 --system n1",
            "server add n3 127.0.0.1:9 --systems n1 --yes",
        ):
            self.assertIn('"n1" is a node, not a system', self.output(line), line)
        self.assertIn("run it on n1", self.output("drain n1"))
        self.assertIn("this one", self.output("drain n0"))

    def test_system_may_have_the_name_of_a_node(self):
        description = larger(3, 2)
        description["cluster"]["system"]["n1"] = description["cluster"]["system"].pop("ip")
        for server in description["servers"].values():
            server["systems"] = ["n1"]
        self.launch(description)
        self.assertEqual(self.on("n0", "drain n1"), 0)

    def test_node_without_quorum_is_not_joining(self):
        self.start()
        self.fault("cut n0", 20)
        self.assertIn("n0 is not ready, NO QUORUM", self.output("status"))
        self.assertNotIn("joining", self.output("status"))

    def test_node_that_awaits_its_initial_sync_is_not_failing(self):
        self.start()
        self.fault("reboot n1,n2", 0)
        self.fault("restart-empty n0", 40)
        self.assertIn("ip: NOT READY, NOT ELIGIBLE", self.output("status"))

    def test_repair_suggests_no_other_owner(self):
        self.start(verify="verify")
        self.fault("vanish n0/d0", 70)
        self.assertIn("n0 re-announced d0: it is still the owner", self.output("status"))
