"""A status from a different version is shown or rejected with a message, never a traceback."""

from __future__ import annotations

import io
from types import UnionType
from typing import Any, Union, get_args, get_origin, get_type_hints, is_typeddict

from hamcrest import assert_that, contains_string, equal_to, greater_than
from twisted.trial.unittest import SynchronousTestCase

from flip.base.alarms import AlarmCode
from flip.base.steps import at_once
from flip.cli.inspection.overview import show
from flip.cli.page import Page
from flip.errors import OldNode, UnknownAnswer
from flip.monitoring.assessment import status_types
from flip.monitoring.assessment.status_types import NodeStatus, WhereAnswer, read
from flip.monitoring.reports.ownership import where
from tests.simulated.scenarios import two_networks_case
from tests.simulated.scenarios.case import ADDRESSES, CHECK, TWO, system
from tests.simulated.scenarios.draining_case import DrainingCase
from tests.support.marks import first_tier, slow
from tests.support.matchers import all_of
from tests.unit.monitoring.statuses import ODD_VALUES, ask, full_status, places

MARKS = [slow, first_tier]


class AnswerTests(SynchronousTestCase):
    """Validating a status before it is shown."""

    def is_shown(self, answer: Any) -> bool:
        """Show a status, and return False if it was rejected as unknown."""
        try:
            known = read(answer)
        except OldNode, UnknownAnswer:
            return False
        show(known, Page(io.StringIO()))
        return True

    def test_missing_or_mistyped_field_never_causes_a_traceback(self) -> None:
        whole = full_status()
        assert_that(self.is_shown(whole), equal_to(True))
        shown = refused = 0
        for container, key in list(places(whole)):
            before = container[key]
            for other in ODD_VALUES:
                container[key] = other
                if self.is_shown(whole):
                    shown += 1
                else:
                    refused += 1
            if isinstance(container, dict):
                order = dict(container)
                del container[key]
                self.is_shown(whole)
                container.clear()
                container.update(order)
            container[key] = before
        assert_that(shown, greater_than(200))
        assert_that(refused, greater_than(1000))

    def test_unknown_fields_are_ignored(self) -> None:
        answer = full_status()
        for part in (answer, answer["members"]["flip"], answer["systems"]["ip"], answer["guard"]):
            part["newer"] = [{}]
        assert_that(self.is_shown(answer), equal_to(True))

    def test_revision_is_shown(self) -> None:
        answer, file = full_status(), io.StringIO()
        answer["config"]["revision"] = 7
        show(read(answer), Page(file))
        assert_that(" ".join(file.getvalue().split()), contains_string("flip.json (revision 7)"))

    def test_rejection_names_the_version_the_field_and_the_remedy(self) -> None:
        answer = full_status() | {"version": "9.0.0"}
        del answer["members"]["flip"]["votes"]
        message = str(self.assertRaises(UnknownAnswer, read, answer))
        assert_that(message, all_of(*map(contains_string, ("9.0.0", "`votes`", "--json"))))
        self.assertRaises(UnknownAnswer, read, [])


def check_fields(value: Any, declared: Any) -> set[type]:
    """Assert that each object has exactly its declared fields, in order; return the types seen."""
    if value is None:
        return set()
    if is_typeddict(declared):
        fields = get_type_hints(declared)
        for name in {"connection_draining", "second_path"} - value.keys():  # not in every set-up
            fields.pop(name, None)
        assert_that(list(value), equal_to(list(fields)), declared.__name__)
        return {declared}.union(*(check_fields(value[name], fields[name]) for name in fields))
    origin, arguments = get_origin(declared), get_args(declared)
    if origin in (dict, list):
        items = value.values() if origin is dict else value
        return set().union(*(check_fields(item, arguments[-1]) for item in items))
    if origin in (UnionType, Union):
        return check_fields(value, arguments[0])
    return set()


class DeclarationTests(DrainingCase):
    """The documents of a simulated node match their declared types."""

    def test_status_and_where_have_exactly_the_declared_fields(self) -> None:
        exclusive = system(exclusive=True, fence="watchdog", check=CHECK)
        witnessed = system() | {"witness": {"ping": ["10.0.0.254"]}}  # cannot be exclusive
        witnessed["cluster"]["system"]["ip"] = ADDRESSES | {"data": [TWO]}
        seen: set[type] = set()
        for description in (exclusive, witnessed):
            world = self.cluster(description)
            world.start()
            world.run(15)
            world["flip1"].kill()
            world.run(15)
            parts = world["flip"].running_node.parts
            parts.alarms.set(AlarmCode.HOOK_FAILED, "failed", "ip")
            status = ask(world, "flip")
            seen |= check_fields(status, NodeStatus) | check_fields(
                at_once(where(parts, TWO)), WhereAnswer
            )
            assert_that(read(status), equal_to(status))
        self.draining()
        for id in ("n0", "n1"):
            status = ask(self.world, id)
            seen |= check_fields(status, NodeStatus)
            assert_that(read(status), equal_to(status))
        self.world = self.cluster(two_networks_case.described())
        self.world.separate_networks({two_networks_case.LINK: True})
        self.world.start()
        self.world.run(1)
        seen |= check_fields(ask(self.world, "n0"), NodeStatus)
        declared = {one for one in vars(status_types).values() if is_typeddict(one)}
        assert_that(declared - seen, equal_to(set()))
