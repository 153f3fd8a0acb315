"""The manual's entries for alarm codes, settings and event kinds, and the lookup of a name.

Each entry is a row of a table. A *path* says where a setting is in the file, as in
``servers.ID.port``; a step in capitals stands for any name. The only path of an alarm or an event
is its code or kind.
"""

from __future__ import annotations

import difflib
import re
from collections.abc import Iterator, Sequence
from functools import cache
from itertools import dropwhile
from typing import NamedTuple

from flip.cli.manual.moved import MERGED, moved_topics
from flip.cli.manual.pages import Passage, sections, table_rows, topics
from flip.config.system_settings import POINT

ALARM_PAGE = "reference/alarms"
SETTINGS_PAGE = "reference/configuration"
EVENTS_PAGE = "reference/events"
SYSTEM = "cluster.system.NAME."
# For each table of settings, what precedes their names in a path. The usual place comes first.
PLACES = {
    "top-level-settings": [""],
    "alert": ["alert."],
    "witness": ["witness."],
    "http": ["http."],
    "servers": ["servers.ID."],
    "cluster": [SYSTEM],
    "check": [f"{SYSTEM}check.", f"{SYSTEM}verify."],
    "cloud": [f"{SYSTEM}cloud."],
    "data": [f"{SYSTEM}data."],
    "keepalived_notify": [f"{SYSTEM}keepalived_notify."],
    "addresses": [
        f"{SYSTEM}config.",
        f"{SYSTEM}data.config.",
        "cluster.config.",
        "servers.ID.config.",
        "servers.ID.system_config.NAME.",
    ],
}
# The keys that have no row, by the setting whose row describes them.
INNER_KEYS = {
    "servers": ["ID"],
    "servers.ID.config": ["KEY"],
    "servers.ID.system_config": ["NAME", "NAME.KEY"],
    f"{SYSTEM}config": ["KEY"],
    f"{SYSTEM}config.announce": ["count", "interval", "repeat"],
    f"{SYSTEM}data.config": ["KEY"],
    f"{SYSTEM}failback": ["after"],
    f"{SYSTEM}keepalived_notify.priority": ["ID"],
}
_PUNCTUATION = " \t\n[](){}<>`'\".,:;"  # what may surround a pasted name


class ManualEntry(NamedTuple):
    """The text about an alarm code, a setting or an event kind.

    :ivar group: the heading under which the name is listed.
    """

    group: str
    paths: Sequence[str]
    passage: Passage

    @property
    def names(self) -> set[str]:
        """The single words that find this entry."""
        last_steps = (path.rpartition(".")[2] for path in self.paths)
        return {step for step in last_steps if not step.isupper()}


def entries() -> list[ManualEntry]:
    """Return the entries of all alarm codes, settings and event kinds."""
    return [*_alarms(), *_settings(), *_events()]


def _alarms() -> Iterator[ManualEntry]:
    for cell, severity, event, meaning, action in table_rows(sections(ALARM_PAGE)["alarms"])[1:]:
        code = cell.strip("`")
        text = (
            f"# {code} (alarm)\n- Meaning: {meaning}\n- Action: {action}\n"
            f"- Severity: {severity}\n- Recorded as an event: {event}"
        )
        yield ManualEntry("Alarm codes", [code], Passage(ALARM_PAGE, text))


def _events() -> Iterator[ManualEntry]:
    for cell, meaning in table_rows(sections(EVENTS_PAGE)["event-kinds"])[1:]:
        kind = cell.strip("`")
        text = f"# {kind} (event)\n- Meaning: {meaning}"
        yield ManualEntry("Event kinds", [kind], Passage(EVENTS_PAGE, text))


def _settings() -> Iterator[ManualEntry]:
    tables = sections(SETTINGS_PAGE)
    for fragment, places in PLACES.items():
        group = f"Settings in {places[0].rstrip('.')}" if places[0] else "Top-level settings"
        for cell, default, value, description in table_rows(tables[fragment])[1:]:
            name = cell.strip("`")
            keys = [name, *(f"{name}.{key}" for key in INNER_KEYS.get(places[0] + name, ()))]
            paths = [place + key for place in places for key in keys]
            text = f"# {paths[0]} (setting)\n{description}\n- Value: {value}\n- Default: {default}"
            yield ManualEntry(group, paths, Passage(SETTINGS_PAGE, text))
    # The keys of `cluster` are described in the paragraph above its table.
    paragraph = tables["cluster"].split("\n\n")[1].replace("settings below", "[settings](#cluster)")
    for path in ("cluster.system", "cluster.config", "cluster.accept_unsafe"):
        passage = Passage(SETTINGS_PAGE, f"# {path} (setting)\n{paragraph}")
        yield ManualEntry("Settings in cluster", [path, f"{path}.NAME"], passage)


def names() -> list[str]:
    """Return all alarm codes, event kinds and names of settings."""
    return sorted({name for entry in entries() for name in entry.names})


def look_up(name: str) -> list[Passage]:
    """Return every meaning of a code, setting, path or topic, however it is spelt."""
    steps = _without_data_point(_with_whole_name(_steps(name)))
    scored = [(max(_score(steps, path) for path in entry.paths), entry) for entry in entries()]
    best = max(score for score, _ in scored)
    if best:
        return [entry.passage for score, entry in scored if score == best]
    wanted = _after_merges(_topic(name))
    moved = {_folded(topic): passage for topic, passage in moved_topics().items()}
    if passage := moved.get(wanted) or moved.get(wanted.rpartition("/")[0]):
        return [passage]
    return [passage for topic, passage in topics().items() if _folded(topic) == wanted]


def similar(name: str) -> list[str]:
    """Return the names that resemble an unknown one, contain it or have it as a value."""
    is_topic = "/" in name
    candidates = topics() if is_topic else names()
    known = {_folded(candidate): candidate for candidate in candidates}
    wanted = _topic(name) if is_topic else _steps(name)[-1]
    close = difflib.get_close_matches(wanted, known, cutoff=0.7)
    if len(wanted) > 2:
        close += [candidate for candidate in known if wanted in candidate]
        with_value = (entry for entry in entries() if f'"{wanted}"' in entry.passage.text)
        values = {_folded(found) for entry in with_value for found in entry.names}
        close += sorted(values & known.keys())
    return [known[candidate] for candidate in dict.fromkeys(close)]


@cache
def _folded(name: str) -> str:
    """Remove the differences of case and of separators between words."""
    return re.sub(r"[-_\s$]", "", name.strip(_PUNCTUATION).lower())


def _topic(name: str) -> str:
    """Return the folded topic for a name that may be a file or link: ``docs/guides/dns.md``."""
    return _folded(name).rpartition("docs/")[2].replace(".md", "").replace("#", "/")


def _after_merges(topic: str) -> str:
    """Return the present folded topic for one of a page that was merged into another."""
    merged = {_folded(former): _folded(present) for former, present in MERGED.items()}
    page, _, section = topic.rpartition("/")
    if topic not in merged and page in merged:
        return f"{merged[page]}/{section}"
    return merged.get(topic, topic)


def _steps(name: str) -> list[str]:
    """Split a name into the folded steps of a path, without the indexes of lists."""
    # A line of the status has the code in brackets, and a metric has it as a label.
    if code := re.search(r'(?:\s\[|\bcode="?)([a-z][a-z-]+)', name):
        name = code[1]
    name = re.sub(r'(?<=\.)"(?:[^"\\]|\\.)*"(?=\.|:|$)', "*", name)  # a quoted name may have dots
    name = re.sub(r"\[\d*\]", "", name).strip(_PUNCTUATION)
    return [_folded(step) for step in name.split(".")]


def _with_whole_name(steps: list[str]) -> list[str]:
    """Make one step of a server's or system's name with dots, whose quotes a shell has removed."""
    for head in (["servers"], ["cluster", "system"]):
        if steps[: len(head)] == head:
            known = {*map(_folded, names())}
            end = len(head) + 1
            for index, step in enumerate(steps[end:], end):
                if step in known:
                    return steps[:end] + steps[index:]
    return steps


def _without_data_point(steps: list[str]) -> list[str]:
    """Remove the ID that follows `data` in the preview of a change; it may have dots."""
    if steps[:2] != ["cluster", "system"] or steps[3:4] != ["data"]:
        return steps
    settings = {_folded(setting.name) for setting in POINT}
    return [*steps[:4], *dropwhile(lambda step: step not in settings, steps[4:])]


def _score(steps: Sequence[str], path: str) -> int:
    """Return how many fixed steps of a path are matched, if it ends in `steps`; otherwise 0.

    The steps may omit all names of servers and systems, as in ``servers.port``.
    """
    whole = path.split(".")
    for form in ([step for step in whole if not step.isupper()], whole):
        end = form[-len(steps) :]
        # Without the second condition, "http.port" would be the port of a server called "http".
        if len(end) < len(steps) or (end[0].isupper() and len(end) <= 2):
            continue
        pairs = zip(end, steps, strict=True)
        matches = [_folded(step) == typed for step, typed in pairs if not step.isupper()]
        if all(matches):
            return len(matches)
    return 0
