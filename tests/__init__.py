"""flip's tests; CONTRIBUTING.md describes the conventions."""

from hypothesis import HealthCheck, settings

from tests.overhead import reduce_overhead

reduce_overhead()

# A busy machine can be slow or stall for half a second, which must not fail a test.
settings.register_profile("flip", deadline=None, suppress_health_check=[HealthCheck.too_slow])
settings.load_profile("flip")
