"""The whole table of faults for each cloud, with faults of full length: `make test-cloud`."""

from tests.real.cloud.faults import CloudCase, FaultTable, FurtherRows
from tests.real.cloud.lab import aws
from tests.real.cloud.lab.hetzner import HetznerApi
from tests.real.cloud.lab.neutron import NeutronApi
from tests.real.cloud.lab.program import ProgramApi


class HetznerTests(FaultTable, FurtherRows, CloudCase):
    api_class = HetznerApi


class SecondaryIpTests(FaultTable, CloudCase):
    api_class = aws.SecondaryIps
    vip = "10.77.0.101"


class ElasticIpTests(FaultTable, CloudCase):
    api_class = aws.ElasticIps


class RouteTests(FaultTable, CloudCase):
    api_class = aws.Routes


class NeutronTests(FaultTable, CloudCase):
    api_class = NeutronApi
    interval = 1000  # the server takes about 50 ms of CPU time for a read


class ProgramTests(FaultTable, CloudCase):
    api_class = ProgramApi
