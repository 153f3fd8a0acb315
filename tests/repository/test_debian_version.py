"""The version of the Debian package, and the order of versions for apt and pip."""

import subprocess
from datetime import UTC, datetime
from itertools import pairwise

from hamcrest import assert_that, less_than
from packaging.version import Version
from twisted.trial.unittest import SynchronousTestCase

from flip.base.version import NEXT, version
from tests.required import require
from tools.deb import debian_version

# The versions that the released commits gave their builds. The first two had no package.
EARLIER_WHEELS = (
    "0.1.0",
    "0.2.0.dev20261225+g8b399aad",
    "0.2.0.dev20261226+g7c2254b0",
    "0.2.0.dev20261229+gf0a11edb",
    "0.2.0.dev20261231+g61165770",
    "0.2.0",
    "0.3.0",
    "0.4.0",
)
EARLIER_PACKAGES = (
    "0.2.0~dev20261226.113045+g7c2254b0",
    "0.2.0~dev20261229.132147+gf0a11edb",
    "0.2.0~dev20261231.225240+g61165770",
    "0.2.0",
    "0.3.0",
    "0.4.0",
)


def current_and_later():
    """Return this version, and the builds that lead to the next patch release."""
    major, minor, patch = Version(NEXT).release
    later = f"{major}.{minor}.{patch + 1}"
    return [version(), f"{later}.dev0", f"{later}.dev20270102+g00000000", later]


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

    def test_dpkg_sorts_this_version_between_earlier_and_later_ones(self):
        require("dpkg")
        committed = datetime(2020, 1, 1, tzinfo=UTC)  # the date must not decide
        packages = [debian_version(name, committed) for name in current_and_later()]
        for earlier, later in pairwise([*EARLIER_PACKAGES, *packages]):
            subprocess.run(["dpkg", "--compare-versions", earlier, "lt", later], check=True)

    def test_pip_sorts_this_version_between_earlier_and_later_ones(self):
        for earlier, later in pairwise([*EARLIER_WHEELS, *current_and_later()]):
            assert_that(Version(earlier), less_than(Version(later)))
