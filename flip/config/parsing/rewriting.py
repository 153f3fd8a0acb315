"""Gives the text of a JSON object a new value, and keeps its comments and layout where it can.

Members of objects and elements of lists are treated alike, as items. The comments above an item,
and those after it on its last line, belong to it: they move with it, and are removed with it.
"""

from __future__ import annotations

import json
import re
from bisect import bisect_left
from collections import defaultdict, deque
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, NamedTuple

from flip.config.parsing.document import MAX_SIZE, SHRINK, TOO_LARGE
from flip.config.parsing.encoding import comment_spans, decode, plain
from flip.config.parsing.formatting import WIDTH, format_value, label_of

_SEPARATORS = re.compile(r"[\s:,]*")
_INDENT = re.compile(r"[ \t]*")
_DECODER = json.JSONDecoder()


class Rewritten(NamedTuple):
    """A file's new content, and the lines of the former content whose comments it lacks."""

    content: bytes
    lost_comments: list[int]


class ItemSpan(NamedTuple):
    """An item and its offsets in a text.

    :ivar name: None in a list, where `start` equals `value_start`.
    """

    name: str | None
    value: Any
    start: int
    value_start: int
    end: int


@dataclass
class _Entry:
    """An item of the result, which reads: `before`, `text`, a comma if it needs one, `after`."""

    before: str
    text: str
    after: str = ""


def rewrite(content: bytes, value: dict[str, Any]) -> Rewritten:
    """Change a file to have `value`, in the same encoding and with the same kind of line breaks.

    :param content: a JSON object without duplicate keys, which may have comments.
    :raises ValueError: the result would be too large to be read.
    """
    text = decode(content)
    rewriter = _Rewriter(text)
    result = rewriter.document(value)
    if result == text:
        return Rewritten(content, [])
    encoding = json.detect_encoding(content)
    if "\r\n" in content.decode(encoding):
        result = result.replace("\n", "\r\n")
    rewritten = result.encode(encoding)
    if len(rewritten) > MAX_SIZE:
        raise ValueError(f"it would be {TOO_LARGE}; {SHRINK}")
    return Rewritten(rewritten, sorted(rewriter.lost_comments))


def items_at(bare: str, opening: int) -> Iterator[ItemSpan]:
    """Yield the items of the object or list that begins at an offset of a `plain` text."""
    start = _skip_separators(bare, opening + 1)
    while bare[start] not in "]}":
        name = None
        value_start = start
        if bare[opening] == "{":
            name, name_end = _DECODER.raw_decode(bare, start)
            value_start = _skip_separators(bare, name_end)
        value, end = _DECODER.raw_decode(bare, value_start)
        yield ItemSpan(name, value, start, value_start, end)
        start = _skip_separators(bare, end)


def _skip_separators(bare: str, position: int) -> int:
    separators = _SEPARATORS.match(bare, position)
    return separators.end() if separators else position


class _Rewriter:
    """Builds the new text from pieces of the old one, whose offsets are valid in all its forms.

    :ivar lost_comments: the line numbers of the comments that it has left out.
    """

    def __init__(self, text: str) -> None:
        self.lost_comments: set[int] = set()
        self._text = text
        self._bare = plain(text)
        self._line_breaks = [match.start() for match in re.finditer("\n", text)]
        self._comment_starts = []
        masked = list(text)
        for start, end in comment_spans(text):
            self._comment_starts.append(start)
            masked[start:end] = "#" * (end - start)
        self._masked = "".join(masked)  # has no comma or line break that is part of a comment

    def document(self, value: dict[str, Any]) -> str:
        start = self._bare.index("{")
        former, end = _DECODER.raw_decode(self._bare, start)
        root = ItemSpan(None, former, start, start, end)
        return self._text[:start] + self._item(root, value) + self._text[end:]

    def _item(self, item: ItemSpan, value: Any) -> str:
        """Return the text of an item with a new value."""
        if _encoded(item.value) == _encoded(value):
            return self._text[item.start : item.end]
        label = self._text[item.start : item.value_start]
        indent = self._indent_at(item.start)
        if isinstance(value, dict | list) and type(value) is type(item.value):
            text = label + self._container(item, value)
            has_grown = len(text) > item.end - item.start
            overflows = has_grown and "\n" not in text and len(indent + text) > WIDTH
            if not overflows or self._comments(item.value_start, item.end):
                return text
        self._drop(item.value_start, item.end)
        return format_value(value, indent=indent, label=label)

    def _container(self, container: ItemSpan, value: dict[str, Any] | list[Any]) -> str:
        """Return the text of an object or list with new items."""
        opening = container.value_start
        closing = container.end - 1
        items = list(items_at(self._bare, opening))
        # Gap n precedes item n. It has what follows the previous item, and what precedes this one.
        gap_starts = [opening + 1, *(item.end for item in items)]
        gap_ends = [*(item.start for item in items), closing]
        cuts = list(map(self._cut, gap_starts, gap_ends, strict=True))
        spacing = self._spacing(container, items)
        indent = spacing[1:] if "\n" in spacing else self._indent_at(opening)

        entries = []
        removed = set(range(len(items)))
        for index, label, item_value in _paired(items, value):
            if index is None:
                text = format_value(item_value, indent=indent, label=label)
                entries.append(_Entry(spacing, text))
                continue
            removed.remove(index)
            item = items[index]
            before = self._without_comma(cuts[index], item.start)
            after = self._without_comma(item.end, cuts[index + 1])
            entries.append(_Entry(before or spacing, self._item(item, item_value), after))
        for index in removed:
            self._drop(cuts[index], cuts[index + 1])

        first_spacing = self._text[cuts[0] : gap_ends[0]] if items else spacing.lstrip(" ")
        if entries and not (entries[0].before + first_spacing).strip():
            entries[0].before = first_spacing
        has_trailing_comma = "," in self._masked[gap_starts[-1] : closing]
        head = self._text[opening : cuts[0]]
        tail = self._without_comma(cuts[-1], container.end)
        return _joined(head, entries, tail, has_trailing_comma)

    def _cut(self, start: int, end: int) -> int:
        """Return the offset in a gap up to which its comments belong to the previous item."""
        for separator in "\n,":
            position = self._masked.find(separator, start, end)
            if position >= 0:
                return position
        return start

    def _spacing(self, container: ItemSpan, items: list[ItemSpan]) -> str:
        """Return the whitespace that precedes a new item."""
        previous_end = container.value_start
        for item in items:
            if "\n" in self._masked[previous_end : item.start]:
                return "\n" + self._indent_at(item.start)
            previous_end = item.end
        if "\n" in self._masked[previous_end : container.end]:
            return "\n" + self._indent_at(container.start) + "  "
        return " "

    def _without_comma(self, start: int, end: int) -> str:
        comma = self._masked.find(",", start, end)
        if comma < 0:
            return self._text[start:end]
        return self._text[start:comma] + self._text[comma + 1 : end]

    def _indent_at(self, position: int) -> str:
        line = bisect_left(self._line_breaks, position)
        line_start = self._line_breaks[line - 1] + 1 if line else 0
        indent = _INDENT.match(self._text, line_start)
        return indent.group() if indent else ""

    def _comments(self, start: int, end: int) -> list[int]:
        starts = self._comment_starts
        return starts[bisect_left(starts, start) : bisect_left(starts, end)]

    def _drop(self, start: int, end: int) -> None:
        for comment in self._comments(start, end):
            self.lost_comments.add(bisect_left(self._line_breaks, comment) + 1)


def _paired(
    items: list[ItemSpan], value: dict[str, Any] | list[Any]
) -> Iterator[tuple[int | None, str, Any]]:
    """Yield each new item as the index of the one that it continues, its label and its value."""
    if isinstance(value, dict):
        indexes = {item.name: index for index, item in enumerate(items)}
        for name in sorted(value, key=lambda name: indexes.get(name, len(items))):
            yield indexes.get(name), label_of(name), value[name]
        return
    unused: dict[str, deque[int]] = defaultdict(deque)
    for index, item in enumerate(items):
        unused[_identity(item.value)].append(index)
    for element in value:
        candidates = unused[_identity(element)]
        yield (candidates.popleft() if candidates else None), "", element


def _identity(element: Any) -> str:
    """Return what recognizes an element of a list; for a data point, its ID in any notation."""
    if isinstance(element, dict):
        return _encoded(element.get("id", sorted(element)))
    if isinstance(element, list) and element:
        return _encoded(element[0])
    return _encoded(element)


def _encoded(value: Any) -> str:
    return json.dumps(value, sort_keys=True)


def _joined(head: str, entries: list[_Entry], tail: str, has_trailing_comma: bool) -> str:
    """Return a container's text; `head` has its opening bracket, and `tail` its closing one."""
    pieces = [head]
    comment = head[1:]
    for number, entry in enumerate(entries, 1):
        comma = "," if has_trailing_comma or number < len(entries) else ""
        pieces += (_after_comment(comment, entry.before), entry.text, comma, entry.after)
        comment = entry.after
    pieces.append(_after_comment(comment, tail))
    return "".join(pieces)


def _after_comment(comment: str, text: str) -> str:
    """Begin `text` on a new line if a preceding comment would otherwise swallow it."""
    ends_with_line = "//" in comment or "#" in comment
    return "\n" + text if ends_with_line and not text.startswith("\n") else text
