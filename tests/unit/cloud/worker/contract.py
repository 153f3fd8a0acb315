"""What every driver with an SDK has to do, as mixins for a `DriverCase`."""

import re

from hamcrest import assert_that, contains_string, empty, equal_to, has_entries, has_length, is_not

from flip.cloud.worker.messages import CloudRequest
from tests.real.cloud.lab.gateway import EVERYONE, Fault, HttpResponse
from tests.support.waiting import wait_until

UNKNOWN = "198.51.100.77"
UNMANAGED = "198.51.100.66"


class DriverContract:
    """For all kinds of address.

    :cvar read_calls: the calls of a routine read.
    :cvar names_strangers: whether an address on a host outside the cluster counts as taken.
    """

    read_calls = ()
    names_strangers = True

    def prepare_several(self):
        """Give the first host what it needs for all VIPs."""

    def test_address_moves_between_hosts(self):
        first, second = self.worker(), self.worker(self.peer)
        assert_that(first.routed(), empty())
        for owner, other, host in ((first, second, self.host), (second, first, self.peer)):
            owner.do("assign", self.vip)
            assert_that(self.gateway.targets(), has_entries({self.vip: host.address}))
            assert_that((owner.routed(), other.routed()), equal_to(([self.vip], [])))

    def test_address_returns_after_a_change_that_no_read_has_seen(self):
        worker = self.worker()
        worker.do("assign", self.vip)
        worker.routed()
        self.gateway.move(self.vip, self.peer.address)
        worker.do("assign", self.vip)
        assert_that(self.gateway.targets(), has_entries({self.vip: self.host.address}))

    def test_assignment_of_an_address_that_is_here_succeeds(self):
        self.gateway.move(self.vip, self.host.address)
        worker = self.worker()
        worker.do("assign", self.vip)
        assert_that(worker.routed(), equal_to([self.vip]))

    def test_rehearsal_moves_nothing(self):
        for is_assigned in (False, True):
            if is_assigned:
                self.gateway.move(self.vip, self.host.address)
            before = self.gateway.targets()
            for host in (self.host, self.peer):
                self.worker(host).do("rehearse", self.vip)
            assert_that(self.gateway.targets(), equal_to(before))
        assert_that(self.calls("assign"), empty())

    def test_several_addresses_are_assigned_at_once_and_read_together(self):
        self.prepare_several()
        worker = self.worker(addresses=self.vips)
        worker.routed()
        for vip in self.vips:
            worker.begin("assign", vip)
        assert_that([worker.reply().error for _ in self.vips], equal_to([""] * len(self.vips)))
        self.calls()
        reply = worker.do("read")
        assert_that(reply.routed, equal_to(list(self.vips)))
        assert_that(self.calls(), equal_to(list(self.read_calls)))
        assert_that(reply.calls, equal_to(len(self.read_calls)))

    def test_unknown_address_is_a_fault_of_only_itself(self):
        worker = self.worker(addresses=[self.vip, UNKNOWN])
        worker.do("assign", self.vip)
        reply = worker.do("read")
        assert_that((reply.routed, list(reply.faults)), equal_to(([self.vip], [UNKNOWN])))
        self.assert_fails(worker.call("assign", UNKNOWN), reply.faults[UNKNOWN], is_lasting=True)

    def strangers(self, *servers):
        worker = self.worker(addresses=self.vips, servers=[self.host.address, *servers])
        return worker.do("strangers").strangers

    def test_address_of_a_host_outside_the_cluster_is_named(self):
        own, foreign, _ = self.vips
        assert_that(self.strangers(), empty())
        self.gateway.move(own, self.peer.address)
        self.gateway.move(foreign, self.network.hosts[2].address)
        self.calls()
        expected = [foreign] if self.names_strangers else []
        assert_that(list(self.strangers(self.peer.address)), equal_to(expected))
        assert_that(self.calls("assign"), empty())

    def test_no_host_is_a_stranger_unless_the_cloud_knows_all_nodes(self):
        self.gateway.move(self.vip, self.peer.address)
        assert_that(self.strangers("172.31.7.2"), empty())

    def test_refusals_are_classified_and_never_retried(self):
        worker = self.worker()
        worker.routed()
        lasting = {"down": False, "throttled": False, "read-only": True}
        for refusal, is_lasting in lasting.items():
            self.gateway.faults[EVERYONE] = Fault(refusal)
            for verb in ("assign", "rehearse"):
                self.calls()
                self.assert_fails(worker.call(verb, self.vip), "(", is_lasting=is_lasting)
                calls = self.calls()
                assert_that(calls, has_length(len(set(calls))))
        assert_that(worker.routed(), empty())
        self.gateway.faults[EVERYONE] = Fault("unauthorized")
        self.assert_fails(worker.call("read"), "(", is_lasting=True)

    def test_worker_that_started_during_an_outage_recovers(self):
        self.gateway.faults[EVERYONE] = Fault("down")
        worker = self.worker()
        self.assert_fails(worker.call("read"), "(", is_lasting=False)
        self.gateway.faults.clear()
        worker.do("assign", self.vip)
        assert_that(worker.routed(), equal_to([self.vip]))

    def test_write_that_times_out_is_not_repeated(self):
        worker = self.worker(timeout=2)
        wait_until(lambda: not worker.call("read").error, "a read is fast enough")
        self.gateway.faults[EVERYONE] = Fault(late=600)
        self.assert_fails(worker.call("assign", self.vip), "no answer: timed out", is_lasting=False)
        assert_that(self.calls("assign"), has_length(1))

    def test_unreachable_api_is_a_passing_error(self):
        closed = self.api.environment(f"http://{self.network.router.address}:1")
        reply = self.worker(environ=closed).call("read")
        self.assert_fails(reply, "no answer: Connection refused", is_lasting=False)

    def test_page_of_a_proxy_is_a_passing_error(self):
        worker = self.worker()
        worker.routed()
        for status in (200, 502):
            page = HttpResponse(status, b"<html><body>Try later</body></html>", ())
            self.patch(self.api, "answer", lambda request, page=page: page)
            reply = worker.call("read")
            assert_that((bool(reply.error), reply.is_lasting), equal_to((True, False)), reply)

    def test_withdrawn_assignment_writes_nothing(self):
        self.gateway.faults[EVERYONE] = Fault(delay=0.5)
        worker = self.worker()
        worker.send(CloudRequest(worker.begin("assign", self.vip), "cancel"))
        assert_that(worker.reply().error, contains_string("withdrawn"))
        assert_that(self.calls("assign"), empty())

    def test_slow_read_delays_no_assignment(self):
        worker = self.worker()
        worker.routed()
        self.calls()
        self.gateway.faults[EVERYONE] = Fault(delay=600)
        worker.begin("read")
        wait_until(lambda: self.gateway.calls, "the read has arrived")
        self.gateway.faults.clear()
        assignment = worker.begin("assign", self.vip)
        assert_that(worker.reply().id, equal_to(assignment))

    def test_credentials_in_the_file_win_and_may_change(self):
        secret = self.api.secrets[-1]
        (name,) = (name for name, value in self.network.environment().items() if value == secret)
        worker = self.worker(environ={name: None})
        self.assert_fails(worker.call("read"), str(self.file), is_lasting=True)
        self.write_variables({name: secret})
        worker.routed()
        self.worker(environ={name: "outdated"}).routed()

    def test_error_that_quotes_the_credentials_is_reported_without_them(self):
        refusal = self.api.refuse("unauthorized")
        quoted = " ".join(["QUOTED", *self.api.secrets]).encode()
        body = re.sub(rb"authenticate|authentication|not valid", quoted, refusal.body)
        worker = self.worker()
        worker.routed()
        self.patch(self.api, "answer", lambda request: refusal._replace(body=body))
        error = worker.call("read").error
        assert_that(error, contains_string("QUOTED (hidden)"))
        for secret in self.api.secrets:
            assert_that(error, is_not(contains_string(secret)))

    def test_host_is_found_when_the_cluster_uses_a_different_network(self):
        self.add_address("172.31.7.1/32")
        self.worker(ip="172.31.7.1").do("assign", self.vip)
        assert_that(self.gateway.targets(), has_entries({self.vip: self.host.address}))

    def test_host_that_the_cloud_does_not_know_is_named(self):
        client = self.network.client
        self.assert_fails(self.worker(client).call("read"), client.address, is_lasting=True)

    def test_vip_on_the_interface_does_not_identify_its_former_host(self):
        self.gateway.move(self.vip, self.peer.address)
        self.add_address(f"{self.vip}/32")
        assert_that(self.worker().routed(), empty())


class TranslationContract(DriverContract):
    """For the clouds that translate a VIP to a private address."""

    def add_unmanaged(self, private):
        """Attach `UNMANAGED` to a private address."""
        raise NotImplementedError

    def add_private(self, address):
        self.api.add_private(self.host.address, address)
        self.add_address(f"{address}/32")

    def prepare_several(self):
        self.add_private("10.77.0.21")
        self.add_private("10.77.0.22")

    def test_unmanaged_address_is_not_displaced(self):
        self.add_unmanaged(self.host.address)
        worker = self.worker()
        assert_that(worker.do("read").faults[self.vip], contains_string("address of its own"))
        self.assert_fails(worker.call("assign", self.vip), "address of its own", is_lasting=True)
        self.add_private("10.77.0.21")
        worker.routed()
        worker.do("assign", self.vip)
        expected = {UNMANAGED: self.host.address, self.vip: "10.77.0.21"}
        assert_that(self.api.associations(), equal_to(expected))

    def test_rehearsal_passes_while_the_owner_has_several_private_addresses(self):
        self.prepare_several()
        owner = self.worker()
        owner.do("assign", self.vip)
        before = self.api.associations()
        for worker in (owner, self.worker(self.peer)):
            worker.do("rehearse", self.vip)
        assert_that(self.api.associations(), equal_to(before))

    def test_private_address_that_only_the_cloud_has_is_named(self):
        self.add_unmanaged(self.host.address)
        self.api.add_private(self.host.address, "10.77.0.21")
        fault = self.worker().do("read").faults[self.vip]
        assert_that(fault, contains_string("add 10.77.0.21 to this host"))

    def test_unmanaged_address_that_no_read_has_seen_is_not_displaced(self):
        worker = self.worker()
        worker.routed()
        self.add_unmanaged(self.host.address)
        assert_that(worker.call("assign", self.vip).error, is_not(""))
        assert_that(self.api.associations(), equal_to({UNMANAGED: self.host.address}))

    def test_second_vip_does_not_displace_the_first(self):
        first, second, _ = self.vips
        self.gateway.move(second, self.host.address)
        worker = self.worker(addresses=[first, second])
        self.assert_fails(worker.call("assign", first), "address of its own", is_lasting=True)
        assert_that(self.api.associations(), equal_to({second: self.host.address}))

    def test_private_address_that_the_host_lacks_is_not_used(self):
        self.api.add_private(self.host.address, "10.77.0.21")
        self.worker().do("assign", self.vip)
        assert_that(self.api.associations(), equal_to({self.vip: self.host.address}))

    def test_primary_address_is_used_last(self):
        self.add_private("10.77.0.21")
        self.worker().do("assign", self.vip)
        assert_that(self.api.associations(), equal_to({self.vip: "10.77.0.21"}))

    def test_address_that_follows_a_role_is_refused(self):
        worker = self.worker(role_addresses=[self.vip])
        self.assert_fails(worker.call("assign", self.vip), "former primary", is_lasting=True)
        assert_that(self.api.associations(), empty())
