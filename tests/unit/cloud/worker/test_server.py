"""A worker whose installation lacks the SDK."""

import sys

from tests.support.checkout import ROOT
from tests.unit.cloud.worker.case import WorkerCase


class MissingSdkTests(WorkerCase):
    def test_error_has_the_command_that_installs_it(self):
        (self.directory / "hcloud.py").write_text("raise ImportError('no hcloud')")
        worker = self.start({"PYTHONPATH": f"{ROOT}:{self.directory}"}, api="hetzner")
        command = f"{sys.executable} -m pip install hcloud"
        self.assert_fails(worker.call("read"), command, is_lasting=True)
