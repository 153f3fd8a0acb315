"""The table of faults for Hetzner, with short faults. `tests.real.cloud.providers` has the rest."""

from tests.real.cloud.faults import CloudCase, FaultTable
from tests.real.cloud.lab.hetzner import HetznerApi
from tests.support.marks import first_tier, needs_lan

MARKS = [needs_lan, first_tier]  # guarantees


class HetznerTests(FaultTable, CloudCase):
    api_class = HetznerApi
    slowness = 3.5
    duration = 0
