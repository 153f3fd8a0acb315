"""Tests for `flip.process.memories`."""

import msgspec
from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.node.reconfiguration.restart_command import decode_ticket, encode_ticket
from flip.process.lifecycle import OrderedService
from flip.process.memories import Memory
from flip.process.part import Part
from flip.reconciler.restart_ticket import RestartTicket


class Count(Memory, frozen=True):
    value: int = 0


class LastingCount(Count, frozen=True):
    lasting = True


class Counter:
    def __init__(self, kind=Count, value=0):
        self.kind, self.value, self.at_start = kind, value, None

    def memory(self):
        return self.kind(self.value)

    def resume(self, memory):
        self.value = memory.value

    def start(self):
        self.at_start = self.value


class Named(Part):
    def __init__(self, name, counter):
        self.remembering = {name: counter}.copy
        self.start = counter.start


def run(parts, memories, graceful=True):
    """Start a service that has one part per counter."""
    service = OrderedService()
    named = [Named(name, counter) for name, counter in parts.items()]
    service.start_parts(named, memories, graceful=graceful)
    return service


def passed_on(parts):
    ticket = RestartTicket(1.0, memories=run(parts, {}).memories())
    return decode_ticket(encode_ticket(ticket)).memories


class MemoryTests(SynchronousTestCase):
    def test_a_part_resumes_before_it_starts(self):
        part = Counter()
        run({"a": part}, passed_on({"a": Counter(value=3), "removed": Counter(value=4)}))
        assert_that(part.at_start, equal_to(3))

    def test_only_lasting_memories_apply_after_the_grace_period(self):
        parts = {"a": Counter(), "b": Counter(LastingCount)}
        before = {"a": Counter(value=3), "b": Counter(LastingCount, 4)}
        run(parts, passed_on(before), graceful=False)
        assert_that([one.value for one in parts.values()], equal_to([0, 4]))

    def test_an_unreadable_memory_affects_only_its_part(self):
        parts = {"a": Counter(), "b": Counter(), "new": Counter()}
        memories = {"a": b'{"value": "x"}', "b": b'{"value": 4, "of_a_later_version": 1}'}
        run(parts, {name: msgspec.Raw(raw) for name, raw in memories.items()})
        assert_that([one.value for one in parts.values()], equal_to([0, 4, 0]))
