"""A colour-blind-safe palette that prints well on white.

The colours are based on Okabe and Ito's set (Color Universal Design, 2008). Vermilion is reserved
for problems. If there are more data points than colours, the colours repeat in lighter shades.
"""

from __future__ import annotations

from flip.simulation.picture.svg import Canvas

INK = "#222222"
FAINT = "#777777"
PROBLEM = "#d55e00"
PROBLEM_TEXT = "#a84300"  # darker variant for text on a pale background
CAUTION = "#e69f00"
CALM = "#f5f5f5"
MANY = "#9fb3c8"  # data points that are drawn as a count

_COLOURS = ("#0072b2", "#009e73", "#cc79a7", "#56b4e9", "#b59a00", "#5d4a9c")
_LIGHTER = 0.28  # share of white added on each repetition
_ROUNDS = 3  # shades of each colour
_PALE = 0.62  # share of white in a pale colour


def colour(number: int) -> str:
    """Return the colour of the data point with this index."""
    rounds, place = divmod(number, len(_COLOURS))
    return _towards_white(_COLOURS[place], _LIGHTER * (rounds % _ROUNDS))


def pale(fill: str) -> str:
    """Return a pale variant of a colour, used for the normal state so that problems stand out."""
    return _towards_white(fill, _PALE)


def _towards_white(fill: str, share: float) -> str:
    channels = (int(fill[at : at + 2], 16) for at in (1, 3, 5))
    return "#" + "".join(f"{round(value + (255 - value) * share):02x}" for value in channels)


def on(fill: str) -> str:
    """Return a text colour that is readable on the background `fill`."""
    red, green, blue = (int(fill[at : at + 2], 16) for at in (1, 3, 5))
    brightness = 0.299 * red + 0.587 * green + 0.114 * blue
    return INK if brightness > 150 else "#ffffff"


def textures(canvas: Canvas) -> None:
    """Define the fill patterns of lanes and rows on a canvas."""
    up = "M-2,10 L10,-2"
    down = "M-2,-2 L10,10"
    canvas.pattern("stopped", 8, "#cfcfcf", (up, "#8f8f8f"), (down, "#8f8f8f"))
    canvas.pattern("frozen", 6, "#dcecf8", ("M3,0 V6", "#8bb8d8"))
    canvas.pattern("cut", 8, "#fff6e0", ("M-2,10 L10,-2 M-2,2 L2,-2 M6,10 L10,6", "#e8c46a"))
    canvas.pattern("leaving", 6, "#eee8f4", ("M0,3 H6", "#b9a8d0"))
    canvas.pattern("double", 12, "#f7d200", ("M-3,15 L15,-3 M-3,3 L3,-3 M9,15 L15,9", "#111111"))
    canvas.pattern("apart", 10, "#ffe9a8", ("M-2,12 L12,-2", "#111111"))
    canvas.pattern("answered", 6, "#ffffff", ("M-2,8 L8,-2", PROBLEM))
    canvas.pattern("leftover", 6, "#ffffff", ("M-2,8 L8,-2", "#9a9a9a"))
