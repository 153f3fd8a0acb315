"""The examples on the page of the Python API."""

import re
from pathlib import Path

PAGE = Path(__file__).parents[2] / "docs" / "reference" / "python.md"


def example(language, page=PAGE):
    (text,) = re.findall(rf"^```{language}\n(.*?)^```$", page.read_text(), re.M | re.S)
    return text
