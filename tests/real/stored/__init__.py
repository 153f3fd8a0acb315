"""What each release stored, as its own nodes wrote it, and the tests that open it."""

from tests.support.marks import first_tier

MARKS = [first_tier]
