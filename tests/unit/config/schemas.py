"""All parts of the declared schemas, and values at their limits."""

from flip.config.sections.address_settings import CONFIG
from flip.config.settings import schema


def subschemas(one):
    """Yield a schema and all that it contains."""
    if isinstance(one, dict):
        yield one
        single = [
            one.get(name) for name in ("items", "not", "additionalProperties", "propertyNames")
        ]
        many = [*one.get("anyOf", ()), *one.get("prefixItems", ())]
        for inner in (*single, *many, *one.get("properties", {}).values()):
            yield from subschemas(inner)


SCHEMAS = [one for top in (schema(), *(each.schema for each in CONFIG)) for one in subschemas(top)]
EDGES = [
    *(None, True, False, 0, 1, 1.0, 1.5, -1, float("inf"), float("nan")),
    *("", " ", ".", "a", "a\n", "a\0", "auto", "::1", "10.0.0.1", "h:1", "http://h", "x" * 65),
    *([], [""], ["a"], ["a", "a"], ["a", ""], [1], [*"abcdefghijklmnop"], {}, {"": {}}, {"a": {}}),
]
