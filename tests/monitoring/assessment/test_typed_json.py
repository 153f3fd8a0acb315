"""`flip.monitoring.assessment.typed_json` agrees with msgspec on everything that it accepts."""

from __future__ import annotations

import json
from typing import Any

import msgspec
from hamcrest import assert_that, equal_to, greater_than
from twisted.trial.unittest import SynchronousTestCase

from flip.monitoring.assessment.status_types import NodeStatus
from flip.monitoring.assessment.typed_json import Nonconforming, converted
from tests.monitoring.statuses import ODD_VALUES, full_status, places


def accepts(answer: Any) -> bool:
    """Return whether a status is accepted, and assert that msgspec then has the same result."""
    try:
        ours = converted(answer, NodeStatus)
    except Nonconforming:
        return False
    theirs = msgspec.json.decode(json.dumps(answer), type=NodeStatus)
    assert_that(repr(ours), equal_to(repr(theirs)))  # unlike ==, this tells 7 from 7.0
    return True


class AgreementTests(SynchronousTestCase):
    """Every field of a status is damaged in turn."""

    def setUp(self) -> None:
        problem = {"kind": "down", "severity": "warning", "text": "b is down", "cure": None}
        self.status = full_status() | {"troubles": [problem]}
        assert_that(accepts(self.status), equal_to(True))

    def test_replaced_value_is_accepted_only_as_msgspec_accepts_it(self) -> None:
        accepted = 0
        for container, key in list(places(self.status)):
            before = container[key]
            for other in (*ODD_VALUES, 10**400, {"\ud800": 1}):
                container[key] = other
                accepted += accepts(self.status)
            container[key] = before
        assert_that(accepted, greater_than(200))

    def test_missing_field_is_accepted_only_if_it_is_optional(self) -> None:
        for container, key in list(places(self.status)):
            if isinstance(container, dict):
                before = container.pop(key)
                accepts(self.status)
                container[key] = before
