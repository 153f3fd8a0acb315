"""The ages of a member's faults in its record."""

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.wire.faults import encode_fault_ages, fault_age
from flip.cluster.wire.messages import Gossip, Record, Status, Update, decode_datagram, encode


def record(ages):
    return Record("n0", 1, 1, Status.ACTIVE, 1, 1, b"", ineligible=tuple("abcd"), fault_ages=ages)


class AgeTests(SynchronousTestCase):
    def test_each_system_has_its_own_age(self):
        sent = record(encode_fault_ages([2.5, None, 0.0]))
        ages = [fault_age(sent, system) for system in "abcde"]
        assert_that(ages, equal_to([2.5, None, 0.0, None, None]))

    def test_unknown_ages_take_no_room(self):
        assert_that(encode_fault_ages([None, None]), equal_to(()))

    def test_record_with_any_number_of_faults_is_accepted(self):
        message = Gossip(1, 1, (Update("n0", record(encode_fault_ages([1e9] * 5000))),))
        assert_that(decode_datagram(encode(message)), equal_to(message))
