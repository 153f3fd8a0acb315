"""The drivers with Debian's SDKs, which the users of the package get."""

from flip.cloud.worker.server import DISTRIBUTION
from tests.cloud.worker import aws, hetzner, neutron


class HetznerTests(hetzner.HetznerTests):
    libraries = DISTRIBUTION


class SecondaryIpTests(aws.SecondaryIpTests):
    libraries = DISTRIBUTION


class ElasticIpTests(aws.ElasticIpTests):
    libraries = DISTRIBUTION


class RouteTests(aws.RouteTests):
    libraries = DISTRIBUTION


class NeutronTests(neutron.NeutronTests):
    libraries = DISTRIBUTION
    python = "/usr/bin/python3"  # this SDK needs an extension module that is built for it
