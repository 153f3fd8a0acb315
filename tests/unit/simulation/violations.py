"""A matcher for invariant violations."""

from hamcrest import all_of, has_properties, has_string, matches_regexp


def violation_of(invariant, pattern=""):
    """Match a `Violation` of an invariant whose first line matches a regular expression.

    The other lines list recent events, which mention most nodes and data points.
    """
    first_line = matches_regexp(rf"\A.*?{invariant}: .*{pattern}")
    return all_of(has_properties(invariant=invariant), has_string(first_line))
