"""The links of the manual, in the sources or as it is shipped."""

import re
from collections.abc import Callable, Iterable
from pathlib import Path

from hamcrest import assert_that, greater_than

LINK = re.compile(r"\[[^\]]+\]\(([^)\s]+)\)")
FENCE = re.compile(r"^```.*?^```$|^    .*?$", re.M | re.S)


def fragments(document: Path) -> set[str]:
    """Return the fragments that GitHub generates for a document's headings."""
    headings = re.findall(r"^#+ (.*)$", document.read_text(), re.M)
    return {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings}


def dead_links(
    root: Path, documents: Iterable[Path], read: Callable[[Path], str] = Path.read_text
) -> list[str]:
    """Return the relative links that lead to no file or heading, in the documents below `root`."""
    dead = []
    count = 0
    for document in documents:
        for link in LINK.findall(FENCE.sub("", read(document))):
            if re.match(r"[a-z]+:", link):
                continue
            count += 1
            name, _, fragment = link.partition("#")
            target = (document.parent / name).resolve() if name else document
            if not target.exists() or (fragment and fragment not in fragments(target)):
                dead.append(f"{document.relative_to(root)}: {link}")
    assert_that(count, greater_than(30))
    return dead
