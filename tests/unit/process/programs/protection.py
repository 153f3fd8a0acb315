"""Protection of the test process from the out-of-memory killer."""

from pathlib import Path
from unittest import SkipTest

from twisted.trial.unittest import SynchronousTestCase

PROTECTED = "-500"


def protect(case: SynchronousTestCase, pid: int | str = "self") -> Path:
    """Protect a process from the OOM killer and return the path of its score."""
    path = Path(f"/proc/{pid}/oom_score_adj")
    try:
        before = path.read_text()
        path.write_text(PROTECTED)
    except OSError as error:
        raise SkipTest(f"needs Linux, and the right to protect a process ({error})") from None
    if pid == "self":
        case.addCleanup(path.write_text, before)
    return path
