"""Each term has one definition: in the glossary, or in italics in one docstring."""

import ast
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator

from hamcrest import assert_that, equal_to, has_items
from twisted.trial.unittest import SynchronousTestCase

from tests.support.checkout import ROOT
from tests.support.marks import first_tier, slow

MARKS = [slow, first_tier]

GLOSSARY = "docs/reference/glossary.md"
PACKAGES = ("flip", "tests/simulated/oracles")
ITALIC = re.compile(r"(?<![\w*])\*([A-Za-z](?:[\w'\s-]*\w)?)\*(?![\w*])")
FIRST_CELL = re.compile(r"^\| (?!term \|)(.+?) \|", re.MULTILINE)


def docstring_terms(source: str) -> Iterator[str]:
    """Yield the words that the docstrings of a module have in italics."""
    for node in ast.walk(ast.parse(source)):
        match node:
            case ast.Expr(ast.Constant(str(docstring))):
                yield from ITALIC.findall(docstring)


def glossary_terms(page: str) -> Iterator[str]:
    """Yield the terms and synonyms in the first column, and the words in italics."""
    for cell in FIRST_CELL.findall(page):
        yield from re.split(r", | \(", cell.removesuffix(")"))
    yield from ITALIC.findall(page)


def definitions() -> Iterator[tuple[str, str]]:
    """Yield each term that is defined, with the file that does so."""
    for term in glossary_terms((ROOT / GLOSSARY).read_text()):
        yield term, GLOSSARY
    for package in PACKAGES:
        for path in sorted((ROOT / package).rglob("*.py")):
            for term in docstring_terms(path.read_text()):
                yield term, str(path.relative_to(ROOT))


def repeated(defined: Iterable[tuple[str, str]]) -> dict[str, list[str]]:
    """Return the files of each term with several definitions, ignoring case and plurals."""
    files = defaultdict(list)
    for term, file in defined:
        files[" ".join(term.lower().split()).removesuffix("s")].append(file)
    return {term: found for term, found in files.items() if len(found) > 1}


class TermTests(SynchronousTestCase):
    def test_no_term_is_defined_twice(self):
        """Use the word without italics, or choose a different one for a different meaning."""
        assert_that(repeated(definitions()), equal_to({}))

    def test_term_is_recognized_across_lines_and_in_the_plural(self):
        source = 'def f(*a):\n    """Count *lease\n    barriers*, as a * b * c."""\n    "*" * 2'
        defined = [(term, "a.py") for term in docstring_terms(source)]
        defined.append(("Lease barrier", "b.py"))
        assert_that(repeated(defined), equal_to({"lease barrier": ["a.py", "b.py"]}))

    def test_every_form_of_term_in_the_glossary_is_found(self):
        terms = [*glossary_terms((ROOT / GLOSSARY).read_text())]
        assert_that(terms, has_items("owner", "probably down", "ready", "settled", "member"))
