"""Print pip requirements for the lowest version of each dependency that setup.py allows."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from importlib.metadata import requires

DEVELOPMENT = {'extra == "dev"', 'extra == "test"'}
# The part of those extras that tests import. The rest are tools, or pin another extra.
TEST_LIBRARIES = {"pyhamcrest", "hypothesis"}


def lowest(requirements: Iterable[str]) -> Iterator[str]:
    """Pin each requirement of a package's metadata, extras included, to its lower bound.

    :raises ValueError: a requirement has no lower bound.
    """
    for requirement in requirements:
        specifier, _, marker = requirement.partition(";")
        name = re.split(r"[\s<>=~!]", specifier)[0]
        if marker.strip() in DEVELOPMENT and name.lower() not in TEST_LIBRARIES:
            continue
        bound = re.search(r"[>=~]=\s*([\w.]+)", specifier)
        if bound is None:
            raise ValueError(f"{name} has no lower bound; declare one in setup.py")
        yield f"{name}=={bound[1]}"


if __name__ == "__main__":
    print(*lowest(requires("flip")), sep="\n")
