"""The legend of colours and textures."""

from __future__ import annotations

from flip.simulation.picture.lanes import FILLS, WORDS
from flip.simulation.picture.palette import CAUTION, FAINT, INK, TROUBLE, colour, pale
from flip.simulation.picture.svg import Canvas, width_of

SIZE = 10.5
SWATCH = 16.0
LINE = 18.0


def draw_legend(canvas: Canvas, y: float, left: float, right: float) -> float:
    """Draw the legend from `y` downwards, and return the y position below it."""
    lanes = [
        ("running", FILLS["running"]),
        *((WORDS[state], FILLS[state]) for state in ("stopped", "frozen", "cut", "leaving")),
        ("suspected by peers", CAUTION),
        ("seen as down (half height: by some peers)", TROUBLE),
        ("holds a data point (its colour)", colour(0)),
    ]
    rows = [
        ("owner before the faults", pale(colour(0))),
        ("different owner", colour(0)),
        ("no live owner, still answering", "url(#answered)"),
        ("no answer to clients", TROUBLE),
        ("handover", INK),
        ("two connected owners", "url(#double)"),
        ("split brain", "url(#apart)"),
        ("leftover on a killed node's host", "url(#leftover)"),
    ]
    y = _draw(canvas, "Nodes:", lanes, y, left, right)
    return _draw(canvas, "Data points:", rows, y, left, right)


def _draw(
    canvas: Canvas, title: str, entries: list[tuple[str, str]], y: float, left: float, right: float
) -> float:
    canvas.text(left - 8, y + 11, title, SIZE, text_anchor="end", fill=FAINT)
    x = left
    for text, fill in entries:
        width = SWATCH + 5 + width_of(text, SIZE) + 16
        if x + width > right:
            x, y = left, y + LINE
        canvas.rect(x, y + 2, SWATCH, 10, fill=fill, stroke="#aaaaaa", stroke_width=0.6)
        canvas.text(x + SWATCH + 5, y + 11, text, SIZE, fill=INK)
        x += width
    return y + LINE
