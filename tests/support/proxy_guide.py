"""The commands, outputs and settings of docs/guides/proxy.md, or of a page like it."""

import json
import re
from typing import NamedTuple

from tests.support.manual import DOCS

PAGE = DOCS / "guides" / "proxy.md"
DRAINING_PAGE = DOCS / "guides" / "draining.md"
STEP = re.compile(r"^```sh\n(.*?)^```\n(?:\n```text\n(.*?)^```\n)?", re.M | re.S)
SETTINGS = re.compile(r"^```json\n(.*?)^```$", re.M | re.S)
HERE_DOCUMENT = re.compile(r"<<'EOF'\n(.*?)^EOF$", re.M | re.S)
DURATION = re.compile(r"[\d.]+ m?s\b")


class Step(NamedTuple):
    """A block of commands, and the output that the guide shows below it, if any."""

    script: str
    output: str

    @property
    def file(self):
        """The text of the file that the commands write."""
        (text,) = HERE_DOCUMENT.findall(self.script)
        return text

    def matches(self, printed):
        """Return whether an output is the one shown. `...` is any text, and durations may vary."""
        parts = [re.escape(part.strip()) for part in _normalized(self.output).split("...")]
        return not self.output or bool(re.fullmatch(".*".join(parts), _normalized(printed)))


def _normalized(text):
    return " ".join(DURATION.sub("DURATION", text).lower().split())


def steps(page=PAGE):
    """Return every block of commands."""
    return [Step(*found) for found in STEP.findall(page.read_text())]


def step(words, page=PAGE):
    """Return the only block of commands that contains some words."""
    found = [candidate for candidate in steps(page) if words in candidate.script]
    assert len(found) == 1, f"{page.name} has {len(found)} blocks with {words!r}"
    return found[0]


def settings(name, page=PAGE):
    """Return the only JSON fragment that sets a name."""
    fragments = [json.loads(f"{{{text}}}") for text in SETTINGS.findall(page.read_text())]
    (found,) = (fragment for fragment in fragments if name in fragment)
    return found


def age_limit(proxy):
    """Return the lines that make a proxy limit the age of its connections."""
    block = rf"^For {proxy}, add this .*?^```text\n(.*?)^```$"
    return re.search(block, DRAINING_PAGE.read_text(), re.M | re.S | re.I)[1].splitlines()


def listeners(proxy):
    """Return the lines that make a proxy listen for IPv6 and for HTTPS."""
    return re.findall(rf"^\| {proxy} \| `(.*)` \|$", PAGE.read_text(), re.M | re.I)


def with_lines(text, lines):
    """Return a proxy's file with more lines below its listener for port 80 of the IPv4 VIP."""
    (listener,) = re.findall(r"192\.0\.2\.10:80;?\n", text)
    return text.replace(listener, listener + "".join(f"{line}\n" for line in lines))
