"""The share of `tests.real.cloud.providers` that the second tier of CI runs, with short faults."""

from tests.real.cloud.faults import CloudCase, FurtherRows
from tests.real.cloud.lab import aws
from tests.real.cloud.lab.hetzner import HetznerApi
from tests.real.cloud.lab.neutron import NeutronApi
from tests.real.cloud.lab.program import ProgramApi


class MainRows:
    duration = 0

    def test_main_rows(self):
        self.play(self.drifts, self.slow_propagation, self.read_only, self.partition, self.api_down)


class HetznerTests(FurtherRows, CloudCase):
    api_class = HetznerApi


class SecondaryIpTests(MainRows, CloudCase):
    api_class = aws.SecondaryIps
    vip = "10.77.0.101"


class ElasticIpTests(MainRows, CloudCase):
    api_class = aws.ElasticIps


class RouteTests(MainRows, CloudCase):
    api_class = aws.Routes


class NeutronTests(MainRows, CloudCase):
    api_class = NeutronApi
    interval = 1000


class ProgramTests(MainRows, CloudCase):
    api_class = ProgramApi
