"""The version of the Debian package."""

import subprocess
from datetime import datetime
from itertools import pairwise

from twisted.trial.unittest import SynchronousTestCase

from tests.required import require
from tools.deb import debian_version


class VersionTests(SynchronousTestCase):
    """`debian_version`."""

    def test_dpkg_sorts_builds_by_commit_time_and_before_the_release(self):
        require("dpkg")
        builds = [
            ("0.2.0.dev0", "2026-03-01T00:00Z"),
            ("0.2.0.dev20260103+gffffffff", "2026-01-03T01:00+09:00"),
            ("0.2.0.dev20260102+g99999999", "2026-01-02T17:00Z"),
            ("0.2.0.dev20260102+g11111111", "2026-01-02T17:01Z"),
            ("0.2.0.dev20260102+g11111111.changed", "2026-01-02T17:01Z"),
            ("0.2.0", "2026-01-04T00:00Z"),
            ("0.2.1.dev20260105+g00000000", "2026-01-05T00:00Z"),
        ]
        versions = [debian_version(name, datetime.fromisoformat(time)) for name, time in builds]
        for earlier, later in pairwise(versions):
            subprocess.run(["dpkg", "--compare-versions", earlier, "lt", later], check=True)
