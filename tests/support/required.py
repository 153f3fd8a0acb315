"""External programs that tests depend on: optional for users, mandatory in CI."""

from __future__ import annotations

import os
from shutil import which
from unittest import SkipTest

STRICT = "FLIP_TEST_REQUIRE_PROGRAMS"


def require(*programs: str) -> None:
    """Skip the calling test unless all programs are on PATH.

    :raises AssertionError: instead of skipping, if FLIP_TEST_REQUIRE_PROGRAMS is 1.
    """
    missing = [program for program in programs if which(program) is None]
    if not missing:
        return
    message = f"not found on PATH: {', '.join(missing)}"
    if os.environ.get(STRICT) == "1":
        raise AssertionError(f"{message} (required because {STRICT}=1)")
    raise SkipTest(message)
