"""flip's tests; tests/README.md describes their kinds and conventions."""

from hypothesis import HealthCheck, settings

from tests.labs.watchdog import hide_real_devices
from tests.support.overhead import reduce_overhead
from tests.support.runtime_directory import use_short_runtime_directory

reduce_overhead()
hide_real_devices()
use_short_runtime_directory()

settings.register_profile(
    "flip",
    # Every run tries the same examples, so that a defect fails a test always or never.
    derandomize=True,
    database=None,
    # A busy machine can be slow or stall for half a second, which must not fail a test.
    deadline=None,
    suppress_health_check=[HealthCheck.too_slow],
)
settings.load_profile("flip")
