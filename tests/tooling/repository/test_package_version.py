"""The version of the packages, and the order of versions for dpkg, rpm and pip."""

import subprocess
from datetime import UTC, datetime
from itertools import pairwise

from hamcrest import assert_that, less_than
from packaging.version import Version
from twisted.trial.unittest import SynchronousTestCase

from flip.base.version import NEXT, version
from tests.support.required import require
from tools.package.sources import package_version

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
    "0.5.0",
)
EARLIER_PACKAGES = (
    "0.2.0~dev20261226.113045+g7c2254b0",
    "0.2.0~dev20261229.132147+gf0a11edb",
    "0.2.0~dev20261231.225240+g61165770",
    "0.2.0",
    "0.3.0",
    "0.4.0",
    "0.5.0",
)


def current_and_later():
    """Return this version, and the builds that lead to the next patch release."""
    major, minor, patch = Version(NEXT).release
    later = f"{major}.{minor}.{patch + 1}"
    return [version(), f"{later}.dev0", f"{later}.dev20270102+g00000000", later]


def assert_ascending(versions):
    require("dpkg", "rpm")
    for earlier, later in pairwise(versions):
        subprocess.run(["dpkg", "--compare-versions", earlier, "lt", later], check=True)
        comparison = f"%{{lua: print(rpm.vercmp('{earlier}', '{later}'))}}"
        assert_that(int(subprocess.check_output(["rpm", "--eval", comparison])), less_than(0))


class VersionTests(SynchronousTestCase):
    """`package_version`."""

    def test_dpkg_and_rpm_sort_builds_by_commit_time_and_before_the_release(self):
        builds = [
            ("0.2.0.dev0", "2026-03-01T00:00Z"),
            ("0.2.0.dev20260103+gffffffff", "2026-01-03T01:00+09:00"),
            ("0.2.0.dev20260102+g99999999", "2026-01-02T17:00Z"),
            ("0.2.0.dev20260102+g11111111", "2026-01-02T17:01Z"),
            ("0.2.0.dev20260102+g11111111.changed", "2026-01-02T17:01Z"),
            ("0.2.0", "2026-01-04T00:00Z"),
            ("0.2.1.dev20260105+g00000000", "2026-01-05T00:00Z"),
        ]
        versions = [package_version(name, datetime.fromisoformat(time)) for name, time in builds]
        assert_ascending(versions)

    def test_dpkg_and_rpm_sort_this_version_between_earlier_and_later_ones(self):
        committed = datetime(2020, 1, 1, tzinfo=UTC)  # the date must not decide
        packages = [package_version(name, committed) for name in current_and_later()]
        assert_ascending([*EARLIER_PACKAGES, *packages])

    def test_pip_sorts_this_version_between_earlier_and_later_ones(self):
        for earlier, later in pairwise([*EARLIER_WHEELS, *current_and_later()]):
            assert_that(Version(earlier), less_than(Version(later)))
