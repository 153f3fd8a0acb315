"""flip's tests; CONTRIBUTING.md says how they are made."""

from hypothesis import HealthCheck, settings

from tests.overhead import reduce_overhead

reduce_overhead()

# A busy machine is slow, or stands still for half a second: that is no failure of the code.
settings.register_profile("flip", deadline=None, suppress_health_check=[HealthCheck.too_slow])
settings.load_profile("flip")
