"""The shortcuts of `flip.config.resources` agree with a comparison of all resources."""

from types import SimpleNamespace

from hamcrest import assert_that, equal_to
from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from flip.config.resources import (
    changed_slots,
    origins,
    resources_by_system,
    slots,
    system_origins,
)
from tests.support.samples import examples

DATA = st.lists(st.sampled_from("abc"), unique=True).map(tuple)


@st.composite
def systems(draw):
    by_name = {}
    for name in draw(st.lists(st.sampled_from("xy"), unique=True)):
        data = draw(DATA)
        groups = {datum: SimpleNamespace(members=("g",)) for datum in data[: draw(st.booleans())]}
        units = ("web.service",) * draw(st.booleans())
        by_name[name] = SimpleNamespace(name=name, data=data, special=groups, units=units)
    return by_name


class ShortcutTests(SynchronousTestCase):
    @examples(200)
    @given(systems(), systems())
    def test_changed_slots_and_origins(self, before, after):
        old = {slot for system in before.values() for slot in slots(system)}
        new = {slot for system in after.values() for slot in slots(system)}
        assert_that(changed_slots(before, after), equal_to((old - new, new - old)))
        expected = origins(resources_by_system(before), resources_by_system(after))
        assert_that(system_origins(before, after), equal_to(expected))
