"""The replacement of conntrack entries, against a kernel that is a dictionary."""

import errno
import socket
from itertools import count

from hamcrest import assert_that, equal_to, greater_than, has_length
from twisted.trial.unittest import SynchronousTestCase

from flip.errors import AddressError
from flip.kernel.netlink.rtnetlink import DUMP, Message, RequestResult, attribute, attributes, pack
from flip.migration.cutover import masquerade as ct

VIP, CLIENT, SERVER = "198.51.100.10", "10.0.0.5", "203.0.113.1"
UDP, ASSURED = b"\x11", 4


def flow(kind, source, destination, *ports):
    ends = attribute(1, pack(source)) + attribute(2, pack(destination))
    numbers = (attribute(at, port.to_bytes(2, "big")) for at, port in enumerate(ports, 2))
    protocol = attribute(ct.PROTOCOL, UDP) + b"".join(numbers)
    parts = attribute(ct.ADDRESSES | ct.NESTED, ends) + attribute(ct.PORTS | ct.NESTED, protocol)
    return attribute(kind | ct.NESTED, parts)


def entry(port, to=VIP, status=ct.TRANSLATED_SOURCE, more=b""):
    flows = flow(ct.ORIGINAL, CLIENT, SERVER, port, 53) + flow(ct.REPLY, SERVER, to, 53, port + 1)
    header = bytes((socket.AF_INET, 0, 0, 0))
    return header + flows + attribute(ct.STATUS, status.to_bytes(4, "big")) + more


def parsed(payload):
    return attributes(memoryview(payload)[ct.HEADER :])


def key(payload):
    found = parsed(payload)
    return bytes(found[ct.ORIGINAL]), bytes(found.get(ct.ZONE, b""))


class Conntrack:
    """Stands in for `BlockingRequests`; it refuses new entries that have a mark."""

    def __init__(self, *entries):
        self.entries = {key(one): one for one in entries}
        self.dumped = entries

    def __enter__(self):
        return self

    def __exit__(self, *error):
        pass

    def listing(self, request, read):
        if request.flags == DUMP:
            found = self.dumped
        elif key(request.payload) in self.entries:
            found = [self.entries[key(request.payload)]]
        else:
            raise AddressError("No such entry.", errno.ENOENT)
        results = (read(Message(ct.NEW, 0, 0, memoryview(one))) for one in found)
        return [one for one in results if one is not None]

    def execute(self, requests):
        return [RequestResult(self._apply(one)) for one in requests]

    def _apply(self, request):
        if request.kind == ct.DELETE:
            return 0 if self.entries.pop(key(request.payload), None) else errno.ENOENT
        if ct.MARK in parsed(request.payload):
            return errno.EINVAL
        self.entries[key(request.payload)] = request.payload
        return 0

    def replaced(self):
        return [one for one in map(parsed, self.entries.values()) if ct.SOURCE_NAT in one]


class MasqueradeTests(SynchronousTestCase):
    def keep(self, kernel, seconds=100, attend=lambda: None):
        self.patch(ct, "BlockingRequests", lambda sockets: kernel)
        ct.keep_masqueraded([VIP], attend, seconds)

    def test_new_entry_has_the_untranslated_reply_and_the_same_port(self):
        self.keep(kernel := Conntrack(entry(1000)))
        (new,) = kernel.replaced()
        assert_that(kernel.entries, has_length(1))
        assert_that(bytes(new[ct.REPLY]), equal_to(flow(ct.REPLY, SERVER, CLIENT, 53, 1000)[4:]))
        nat = attributes(new[ct.SOURCE_NAT])
        port = int.from_bytes(attributes(nat[ct.NAT_PORTS])[ct.LOWEST_PORT], "big")
        assert_that((bytes(nat[1]), port), equal_to((pack(VIP), 1001)))

    def test_unrelated_and_special_entries_are_left_alone(self):
        kernel = Conntrack(
            entry(1, to="198.51.100.11"),
            entry(2, status=0),
            entry(3, status=ct.TRANSLATED_SOURCE | ct.TRANSLATED_DESTINATION),
            entry(4, status=ct.TRANSLATED_SOURCE | ct.OFFLOADED),
            entry(5, more=attribute(ct.HELPER, b"ftp\0")),
        )
        self.keep(kernel)
        assert_that(tuple(kernel.entries.values()), equal_to(kernel.dumped))

    def test_refused_entry_stays_and_the_others_are_replaced(self):
        marked = entry(1, more=attribute(ct.MARK, bytes(4)))
        self.assertRaises(AddressError, self.keep, kernel := Conntrack(marked, entry(2)))
        assert_that(kernel.entries[key(marked)], equal_to(marked))
        assert_that(kernel.replaced(), has_length(1))

    def test_changes_since_the_dump_are_respected(self):
        kernel = Conntrack(entry(1), entry(2))
        kernel.entries = {key(entry(2)): entry(2, status=ct.TRANSLATED_SOURCE | ASSURED)}
        self.keep(kernel)
        (new,) = kernel.replaced()
        assert_that(new[ct.STATUS][-1], equal_to(ct.TRANSLATED_SOURCE | ASSURED))

    def test_time_limit_loses_no_entry_and_peers_are_kept_informed(self):
        self.patch(ct, "time", type("Time", (), {"monotonic": count().__next__}))
        kernel, calls = Conntrack(*map(entry, range(20))), []
        error = self.assertRaises(AddressError, self.keep, kernel, 60, lambda: calls.append(1))
        assert_that((error.errno, len(kernel.entries)), equal_to((errno.ETIME, 20)))
        assert_that(len(calls), greater_than(20))
