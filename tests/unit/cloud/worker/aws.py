"""The driver for AWS, through boto3, against moto."""

from hamcrest import (
    assert_that,
    contains_string,
    empty,
    equal_to,
    has_item,
    is_not,
    less_than,
    starts_with,
)

from flip.cloud.session import READS_PER_REHEARSAL
from tests.real.cloud.lab import aws
from tests.real.cloud.lab.gateway import HttpResponse
from tests.unit.cloud.worker.case import DriverCase
from tests.unit.cloud.worker.contract import UNMANAGED, DriverContract, TranslationContract

NO_KEYS = {"AWS_ACCESS_KEY_ID": None, "AWS_SECRET_ACCESS_KEY": None}


class SecondaryIpTests(DriverContract, DriverCase):
    api_class = aws.SecondaryIps
    vips = ("10.77.0.101", "10.77.0.102", "10.77.0.103")
    read_calls = ("DescribeNetworkInterfaces",)

    def refuse_writes(self, status, body):
        answer = self.api.answer
        error = HttpResponse(status, body.encode(), ())
        self.patch(
            self.api, "answer", lambda asked: error if b"=Assign" in asked.body else answer(asked)
        )

    def test_role_and_region_come_from_the_metadata_service(self):
        metadata = {"AWS_EC2_METADATA_DISABLED": None, "AWS_REGION": None}
        worker = self.worker(environ=NO_KEYS | metadata)
        worker.do("assign", self.vip)
        assert_that(self.calls(), has_item("/latest/api/token"))
        self.refuse_writes(400, aws.error_body("Odd", f"{aws.SESSION_TOKEN} {aws.SECRET}"))
        assert_that(worker.call("assign", self.vip).error, contains_string("(hidden) (hidden) ("))

    def test_credentials_come_from_the_shared_file(self):
        file = self.directory / "credentials"
        keys = f"aws_access_key_id={aws.KEY_ID}\naws_secret_access_key={aws.SECRET}\n"
        environ = NO_KEYS | {"AWS_SHARED_CREDENTIALS_FILE": str(file)}
        file.write_text(keys)  # without a section
        worker = self.worker(environ=environ)
        reply = worker.call("read")
        self.assert_fails(reply, str(file), is_lasting=True)
        assert_that(reply.error, is_not(contains_string(aws.KEY_ID)))
        file.write_text(f"[default]\n{keys}")
        worker.routed()

    def test_missing_credentials_and_region_are_named(self):
        for environ, text in ((NO_KEYS, "role"), ({"AWS_REGION": None}, "AWS_REGION")):
            self.assert_fails(self.worker(environ=environ).call("read"), text, is_lasting=True)

    def test_malformed_region_needs_an_operator(self):
        reply = self.worker(environ={"AWS_REGION": "EU (Ireland)"}).call("read")
        self.assert_fails(reply, "correct the region", is_lasting=True)

    def test_addresses_that_aws_never_moves_are_faults(self):
        subnet = self.api.interfaces[self.host.address].subnet
        self.api.add_interface(subnet, "10.77.0.99")
        reasons = {"10.77.0.99": "primary address", "10.77.0.255": "AWS reserves"}
        worker = self.worker(addresses=[self.vip, *reasons])
        faults = worker.do("read").faults
        assert_that(faults.keys(), equal_to(reasons.keys()))
        for address, reason in reasons.items():
            self.assert_fails(worker.call("assign", address), reason, is_lasting=True)
        assert_that(self.calls("assign"), empty())
        worker.do("assign", self.vip)

    def test_second_interface_of_a_node_is_no_stranger(self):
        _, peer, other = self.api.interfaces.values()
        self.api.attach(peer, other)
        self.gateway.move(self.vip, other.private_ip_address)
        assert_that(self.strangers(self.peer.address), empty())
        assert_that(self.strangers()[self.vip], starts_with("i-"))

    def test_elastic_ip_is_not_taken_from_the_vip_that_it_follows(self):
        self.gateway.move(self.vip, self.peer.address)
        self.api.add_elastic_ip(UNMANAGED)
        self.api.associate(UNMANAGED, self.vip)
        faults = self.worker(addresses=[self.vip, UNMANAGED]).do("read").faults
        assert_that(faults[UNMANAGED], contains_string(f"follows the VIP {self.vip}"))

    def test_interfaces_with_the_same_address_differ_by_mac_address(self):
        self.api.add_interface(self.api.add_subnet(), self.host.address)
        worker = self.worker()
        self.assert_fails(worker.call("read"), "more than one network interface", is_lasting=True)
        self.api.interfaces[self.host.address].mac_address = self.host.mac()
        worker.do("assign", self.vip)
        assert_that(self.gateway.targets()[self.vip], equal_to(self.host.address))

    def test_rehearsal_passes_however_aws_objects_to_the_primary_address(self):
        """AWS does not document that error, but checks the permission first."""
        self.refuse_writes(400, aws.error_body("PrivateIpAddressLimitExceeded", "It is full."))
        worker = self.worker()
        worker.do("rehearse", self.vip)
        self.assert_fails(worker.call("assign", self.vip), "It is full.", is_lasting=True)

    def test_elastic_ip_of_a_secondary_vip_follows_it(self):
        self.gateway.move(self.vip, self.peer.address)
        self.api.associate(UNMANAGED, self.vip)
        self.worker().do("assign", self.vip)
        assert_that(self.api.associations(), equal_to({UNMANAGED: self.vip}))


class ElasticIpTests(TranslationContract, DriverCase):
    api_class = aws.ElasticIps
    read_calls = ("DescribeNetworkInterfaces",)

    def add_unmanaged(self, private):
        self.api.associate(UNMANAGED, private)

    def test_association_that_may_be_billed_is_not_repeated(self):
        self.gateway.move(self.vip, self.host.address)
        self.worker().do("assign", self.vip)
        assert_that(self.calls("assign"), empty())

    def test_address_that_was_allocated_again_is_found_again(self):
        worker = self.worker()
        worker.routed()
        self.api.backend.release_address(self.vip)
        self.api.add_elastic_ip(self.vip)
        self.assert_fails(worker.call("assign", self.vip), "NotFound", is_lasting=False)
        worker.do("assign", self.vip)


class RouteTests(DriverContract, DriverCase):
    api_class = aws.Routes
    read_calls = ("DescribeNetworkInterfaces", "DescribeRouteTables")
    names_strangers = False

    def test_address_is_here_only_if_all_tables_agree(self):
        self.gateway.move(self.vip, self.host.address)
        self.api.route(self.api.tables[0], self.vip).interface = self.api.interfaces["10.77.0.2"]
        worker = self.worker()
        assert_that(worker.routed(), empty())
        worker.do("assign", self.vip)
        assert_that(worker.routed(), equal_to([self.vip]))

    def test_many_tables_keep_three_nodes_within_400_calls_an_hour(self):
        first = self.api.tables[0]
        target = self.api.route(first, self.vip).interface.id
        worker = self.worker()
        for _ in range(12):
            table = self.api.backend.create_route_table(first.vpc_id)
            self.api.backend.create_route(table.id, f"{self.vip}/32", interface_id=target)
            worker.routed()
            self.calls()
            period = 35 * worker.do("read").calls
            reading = len(self.calls())
            worker.do("rehearse", self.vip)
            per_read = reading + len(self.calls()) / READS_PER_REHEARSAL
            assert_that(3 * 3600 / period * per_read, less_than(400))

    def test_wider_route_is_left_alone(self):
        other = self.api.interfaces[self.peer.address]
        table = self.api.tables[0]
        wider = self.api.backend.create_route(table.id, "198.51.100.0/24", interface_id=other.id)
        self.worker().do("assign", self.vip)
        assert_that(wider.interface, equal_to(other))

    def test_ipv6_route_moves(self):
        vip = "2001:db8:7::1"
        self.api.add_vip(vip)
        worker = self.worker(addresses=[vip])
        assert_that(worker.routed(), empty())
        worker.do("rehearse", vip)
        worker.do("assign", vip)
        assert_that(worker.routed(), equal_to([vip]))

    def test_source_check_is_a_fault(self):
        self.api.interfaces[self.host.address].source_dest_check = True
        faults = self.worker().do("read").faults
        assert_that(faults[self.vip], contains_string("source/destination check"))
