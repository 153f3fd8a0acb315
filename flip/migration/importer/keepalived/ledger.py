"""Records what an import makes of every directive, so that none is dropped unnoticed.

The converters write to one `Ledger`, from which the report is printed. It holds an entry for each
directive, notes (actions and differences) for the operator, and the reasons for refusing the
import, if any. They read directives through a `Block`, which accounts for those that no converter
takes.
"""

from __future__ import annotations

import re
from collections.abc import Container, Iterable, Iterator

from flip.config.locations import closest, shown
from flip.migration.importer.keepalived.vocabulary import BLOCKS, DIFFERENCES, KEYWORDS, Vocabulary
from flip.migration.importer.model import Disposition, ReportEntry, ReportNote
from flip.migration.importer.source import (
    ImportObstacle,
    ImportRefused,
    Location,
    interface_mistake,
)
from flip.migration.importer.syntax import Directive

MAX_OBSTACLES = 50  # after which reading stops

# auth_pass or a misspelling of it, and all that follows.
_PASSWORD = re.compile(r"(auth[_-]?pass).+", re.IGNORECASE | re.DOTALL)
_NUMBER = re.compile(r"[-+]?[0-9]{1,10}(\.[0-9]{0,9})?")
# Keywords that are also options of the entries of a list.
_OPTIONS = {"virtual_routes": ("priority",), "virtual_rules": ("priority",)}
# The outcomes, from the least to the most significant.
_PRECEDENCE = (Disposition.NOT_NEEDED, Disposition.CONVERTED, Disposition.UNSUPPORTED)


def quoted(word: str) -> str:
    """Return a word of the file as a message shows it, with any password masked."""
    return shown(_PASSWORD.sub(r"\1 ...", word))


class Ledger:
    """The entries, notes and obstacles of one import.

    A directive that several hosts or instances share keeps its most significant outcome. A
    converter can therefore enter "not needed" as a default, which a later "converted" replaces.
    """

    def __init__(self) -> None:
        self.actions: list[ReportNote] = []
        self.differences: list[ReportNote] = []
        self._entries: dict[tuple[Location, str], ReportEntry] = {}
        self._obstacles: dict[ImportObstacle, None] = {}

    @property
    def entries(self) -> list[ReportEntry]:
        """One entry for each directive."""
        return [*self._entries.values()]

    def enter(self, location: Location, text: str, outcome: Disposition, detail: str = "") -> None:
        """Record the outcome of a line, unless it has one that is at least as significant."""
        text = _PASSWORD.sub(r"\1 ...", text)
        earlier = self._entries.get((location, text))
        if earlier is None or _PRECEDENCE.index(outcome) > _PRECEDENCE.index(earlier.outcome):
            self._entries[location, text] = ReportEntry(location, text, outcome, detail)

    def converted(self, directive: Directive, detail: str = "") -> None:
        """Record what a directive became."""
        self.enter(directive.location, directive.text, Disposition.CONVERTED, detail)

    def not_needed(self, directive: Directive, reason: str) -> None:
        """Record why a directive has no counterpart and needs none."""
        self.enter(directive.location, directive.text, Disposition.NOT_NEEDED, reason)

    def unsupported(self, directive: Directive, advice: str) -> None:
        """Record what to do instead of a directive."""
        self.enter(directive.location, directive.text, Disposition.UNSUPPORTED, advice)

    def skip(self, directive: Directive, outcome: Disposition, detail: str) -> None:
        """Account for a directive and its whole block, without values, which may be secret."""
        self.enter(directive.location, directive.keyword, outcome, detail)
        for inner in directive.block or ():
            self.skip(inner, outcome, "")

    def action(self, topic: str, text: str, *causes: Directive) -> None:
        """Add something that the user must do or confirm."""
        self.actions.append(ReportNote(topic, text, tuple(cause.location for cause in causes)))

    def difference(self, topic: str, text: str, *causes: Directive) -> None:
        """Add a way in which flip will behave differently."""
        self.differences.append(ReportNote(topic, text, tuple(cause.location for cause in causes)))

    def refuse(self, location: Location | None, message: str) -> None:
        """Record an obstacle. Reading continues, so that the user sees them all at once.

        :raises ImportRefused: there are `MAX_OBSTACLES`.
        """
        self._obstacles[ImportObstacle(location, message)] = None
        if len(self._obstacles) >= MAX_OBSTACLES:
            self.stop_if_refused()

    def disagree(self, one: Directive, other: Directive, what: str) -> None:
        """Refuse two directives that flip cannot reconcile; `what` names the subject."""
        self.refuse(one.location, f"disagrees with {other.location} on {what}; make them agree")

    def stop_if_refused(self) -> None:
        """End the import if it has met an obstacle.

        :raises ImportRefused: with all obstacles.
        """
        if self._obstacles:
            raise ImportRefused(self._obstacles)

    def interface(self, directive: Directive, word: str) -> str:
        """Return a word of a directive that names an interface; refuse an address or a label."""
        if mistake := interface_mistake(word):
            self.refuse(directive.location, mistake)
        return word

    def number(
        self, directive: Directive, word: str, least: float, most: float, *, whole: bool = True
    ) -> float | None:
        """Return the value of a word of a directive, or refuse it and return None."""
        has_forbidden_fraction = whole and "." in word
        if _NUMBER.fullmatch(word) and least <= float(word) <= most and not has_forbidden_fraction:
            return float(word)
        kind = "an integer" if whole else "a number"
        self.refuse(
            directive.location, f"expected {kind} from {least} to {most}, not {quoted(word)}"
        )
        return None


class Block:
    """The directives of a block. A reader takes those that it knows, and then calls `finish`."""

    def __init__(
        self,
        ledger: Ledger,
        directives: Iterable[Directive] | None,
        *,
        sections: Iterable[Directive] = (),
        is_file: bool = False,
    ) -> None:
        """Start with all directives.

        :param sections: the blocks that contain the directives, if several count as one.
        :param is_file: whether this is the top level, which no brace can end.
        """
        self._ledger = ledger
        self._remaining = [*(directives or ())]
        # The directives of each pair of braces, taken or not, for `_refuse_misread_blocks`.
        self._sections = [section.block or () for section in sections] or [self.remaining]
        self._is_file = is_file
        self._known_keywords: list[str] = []  # all that readers have asked for, present or not

    @property
    def remaining(self) -> tuple[Directive, ...]:
        """The directives that have not been taken, in file order."""
        return tuple(self._remaining)

    def take(self, *keywords: str) -> list[Directive]:
        """Remove and return the directives with these keywords, in file order."""
        self._known_keywords += keywords
        taken = [directive for directive in self._remaining if directive.keyword in keywords]
        self._remaining = [
            directive for directive in self._remaining if directive.keyword not in keywords
        ]
        for directive in taken:
            self._require_block(directive)
        return taken

    def settings(self, *keywords: str, values: int = 1) -> list[Directive]:
        """Take every occurrence of settings that need this many values, in file order."""
        return [line for line in self.take(*keywords) if self._accept_setting(line, values)]

    def last(
        self, *keywords: str, values: int = 1, first: bool = False, preferred: str = ""
    ) -> Directive | None:
        """Take a setting. If it is repeated, the last one counts, as in keepalived.

        :param values: the number of values that it needs.
        :param first: whether the first one counts instead.
        :param preferred: a value that counts wherever it stands.
        """
        lines = self.settings(*keywords, values=values)
        if not lines:
            return None
        positions = (at for at, line in enumerate(lines) if line.words[1:2] == (preferred,))
        default_position = 0 if first else -1
        winner = lines.pop(next(positions, default_position))
        for line in lines:
            self._ledger.not_needed(line, f"overridden by {winner.location}")
        return winner

    def number(
        self, keyword: str, least: float, most: float, *, whole: bool = True
    ) -> tuple[float | None, Directive | None]:
        """Take a numeric setting, and return its value and its directive."""
        line = self.last(keyword)
        if line is None:
            return None, None
        return self._ledger.number(line, line.words[1], least, most, whole=whole), line

    def items(self, *keywords: str) -> Iterator[Directive]:
        """Take lists such as `track_script`, and yield their entries.

        Nothing is taken until the result is iterated, so do that before `finish`.
        """
        for listing in self.take(*keywords):
            if listing.block is None:
                self._ledger.refuse(
                    listing.location,
                    f"{listing.keyword} needs a block; put its entries between {{ }}",
                )
            elif not listing.block:
                self._ledger.not_needed(listing, "empty")
            else:
                self._ledger.converted(listing, "see its entries")
            for entry in listing.block or ():
                if self._accept_setting(entry, values=0, options=_OPTIONS.get(listing.keyword, ())):
                    yield entry

    def finish(self, vocabulary: Vocabulary) -> None:
        """Account for the directives that no reader took, with the outcomes in `vocabulary`."""
        self._refuse_misread_blocks(vocabulary)
        for directive in self._remaining:
            if directive.keyword in vocabulary:
                self._require_block(directive)
                if directive.block is not None or self._accept_setting(directive, values=0):
                    outcome, detail = vocabulary[directive.keyword]
                    self._ledger.skip(directive, outcome, detail)
                if directive.keyword in DIFFERENCES:
                    topic, text = DIFFERENCES[directive.keyword]
                    self._ledger.difference(topic, text, directive)
                continue
            advice = "keepalived does not know this keyword here and ignores it, as flip does."
            similar = closest(directive.keyword, [*self._known_keywords, *vocabulary])
            if directive.keyword in KEYWORDS:
                advice += " If it should apply, move it to the right block and import again."
            elif similar:
                advice += f" If you meant {similar}, correct it and import again."
            self._ledger.skip(directive, Disposition.UNSUPPORTED, advice)

    def _require_block(self, directive: Directive) -> None:
        """Refuse a missing block, because keepalived would take the following lines for it."""
        if directive.block is None and directive.keyword in BLOCKS:
            problem = f"{directive.keyword} needs a block; put its entries between {{ }}"
            self._ledger.refuse(directive.location, problem)

    def _refuse_misread_blocks(self, vocabulary: Vocabulary) -> None:
        """Refuse an unknown block unless keepalived's reading of it equals skipping it.

        keepalived ignores only the keyword and the {. The contents count for the surrounding
        block, which then ends at the }. With a misspelled `trak_script { }` in an instance,
        it therefore misreads a `priority` between the braces, and also one below them.

        A keyword is known if a reader has asked for it, so all readers must have run.
        """
        known = {*self._known_keywords}
        for section in self._sections:
            # A } that comes too early matters only if a known keyword or a block follows it.
            relevant = (
                at for at, line in enumerate(section) if line.keyword in known or line.block
            )
            last_relevant = max(relevant, default=0)
            for at, directive in enumerate(section):
                keyword = directive.keyword
                is_skipped = keyword in vocabulary and keyword in BLOCKS
                if directive.block is None or keyword in known or is_skipped:
                    continue
                misread = (line for line in _contents(directive) if line.keyword in known)
                if inner := next(misread, None):
                    effect = f"reads {inner.keyword} at {inner.location} as if it were outside it"
                elif at < last_relevant and not self._is_file:
                    effect = "lets its } end the surrounding block, and misreads the rest of that"
                else:
                    continue
                self._ledger.refuse(
                    directive.location,
                    f"keepalived does not know the block {quoted(keyword)} here, so it"
                    f" {effect}; check its name and the braces above it, or remove it",
                )

    def _accept_setting(
        self, directive: Directive, values: int, options: Container[str] = ()
    ) -> bool:
        """Return whether a directive has the form of one setting; refuse it if not.

        :param values: the least number of values that it needs.
        :param options: the keywords that belong on its line.
        """
        keyword, *words = directive.words
        surplus = [word for word in words[values:] if word in KEYWORDS and word not in options]
        if directive.block is not None:
            problem = f"{quoted(keyword)} takes no block; check the braces around it"
        elif len(words) < values:
            problem = f"{keyword} needs a value"
        elif surplus:
            problem = f"keepalived ignores {surplus[0]} here; move it to a line of its own"
        else:
            return True
        self._ledger.refuse(directive.location, problem)
        return False


def _contents(directive: Directive) -> Iterator[Directive]:
    """Yield the directives in a block, at all levels."""
    for inner in directive.block or ():
        yield inner
        yield from _contents(inner)
