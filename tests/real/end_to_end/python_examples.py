"""The examples on the page of the Python API."""

import re

from tests.support.checkout import ROOT

PAGE = ROOT / "docs" / "reference" / "python.md"


def example(language, page=PAGE):
    (text,) = re.findall(rf"^```{language}\n(.*?)^```$", page.read_text(), re.M | re.S)
    return text
