"""`flip.config.validation.conformance` agrees with jsonschema."""

from hamcrest import assert_that, equal_to
from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from flip.config.schema import _validator
from flip.config.validation.conformance import _KEYWORDS, conforms
from tests.config.schemas import EDGES, NAMES, SCHEMAS
from tests.samples import examples

VALUES = st.recursive(
    st.sampled_from(EDGES),
    lambda inner: (
        st.lists(inner, max_size=3) | st.dictionaries(st.sampled_from(NAMES), inner, max_size=3)
    ),
    max_leaves=6,
)


class ConformanceTests(SynchronousTestCase):
    def assert_agrees(self, value, one):
        expected = _validator().evolve(schema=one).is_valid(value)
        assert_that(conforms(value, one), equal_to(expected), f"{value!r} in {one}")

    def test_every_keyword_is_implemented(self):
        assert_that({name for one in SCHEMAS for name in one} - _KEYWORDS.keys(), equal_to(set()))

    def test_boundary_values_get_the_same_verdict_as_in_jsonschema(self):
        for one in SCHEMAS:
            limits = [one[name] for name in ("minimum", "maximum") if name in one]
            for value in (*EDGES, *(limit + step for limit in limits for step in (-1, 0, 1))):
                self.assert_agrees(value, one)

    @examples(100)
    @given(VALUES)
    def test_nested_values_get_the_same_verdict_as_in_jsonschema(self, value):
        for one in SCHEMAS:
            if one.keys() & {"properties", "items", "anyOf"}:
                self.assert_agrees(value, one)
