"""A small, typed SVG writer."""

from __future__ import annotations

from xml.etree import ElementTree

FONT = "Helvetica, Arial, 'Liberation Sans', sans-serif"
CHARACTER = 0.53  # average character width, as a fraction of the font size
WIDE = 0.58  # average width of a bold character


def width_of(text: str, size: float, *, bold: bool = False) -> float:
    """Return the approximate width of a string, in pixels."""
    return len(text) * size * (WIDE if bold else CHARACTER)


def fitted(text: str, room: float, size: float) -> str:
    """Return `text`, truncated with an ellipsis if it is wider than `room` pixels."""
    if width_of(text, size) <= room:
        return text
    letters = int(room / (size * CHARACTER)) - 1
    return f"{text[:letters]}…" if letters > 1 else ""


def fitted_name(name: str, room: float, size: float) -> str:
    """Like `fitted`, but omit the middle, because similar names tend to differ at their end."""
    short = fitted(name, room, size)
    if short in ("", name):
        return short
    tail = len(short) // 2
    return f"{name[: len(short) - tail - 1]}…{name[-tail:]}"


def _number(value: float | str) -> str:
    return value if isinstance(value, str) else f"{value:.2f}".rstrip("0").rstrip(".")


class Canvas:
    """An SVG document whose shapes are painted in the order in which they are added.

    Keyword arguments are SVG attributes, with `_` in place of `-`. `hover` is the shape's tooltip.
    A shape without a tooltip passes pointer events through to the shapes below it.
    """

    def __init__(self, width: float) -> None:
        self.width = width
        self._root = ElementTree.Element("svg", {"xmlns": "http://www.w3.org/2000/svg"})
        self._into = self._root

    def rect(
        self,
        x: float,
        y: float,
        width: float | str,
        height: float | str,
        hover: str = "",
        **attributes: float | str,
    ) -> None:
        """Add a rectangle."""
        place: dict[str, float | str] = {"x": x, "y": y, "width": width, "height": height}
        self._add("rect", hover, place | attributes)

    def line(self, x1: float, y1: float, x2: float, y2: float, **attributes: float | str) -> None:
        """Add a straight line."""
        place: dict[str, float | str] = {"x1": x1, "y1": y1, "x2": x2, "y2": y2}
        self._add("line", "", place | attributes)

    def path(self, d: str, hover: str = "", **attributes: float | str) -> None:
        """Add a shape given as SVG path data."""
        self._add("path", hover, {"d": d, **attributes})

    def text(
        self, x: float, y: float, text: str, size: float = 11, **attributes: float | str
    ) -> None:
        """Add text with its baseline at `y`."""
        place: dict[str, float | str] = {"x": x, "y": y, "font_size": size}
        self._add("text", "", place | attributes).text = _printable(text)

    def pattern(self, id: str, size: float, background: str, *shapes: tuple[str, str]) -> None:
        """Define the fill ``url(#id)``: a square tile with strokes, each given as (d, colour)."""
        attributes: dict[str, float | str] = {
            "id": id,
            "width": size,
            "height": size,
            "patternUnits": "userSpaceOnUse",
        }
        outer = self._into
        self._into = self._add("pattern", "", attributes)
        self.rect(0, 0, size, size, fill=background)
        for d, colour in shapes:
            self.path(d, stroke=colour, stroke_width=1.2, fill="none")
        self._into = outer

    def write(self, height: float) -> str:
        """Serialize the document with the given height."""
        self._root.attrib.update(
            {
                "viewBox": f"0 0 {_number(self.width)} {_number(height)}",
                "width": _number(self.width),
                "height": _number(height),
                "font-family": FONT,
                "pointer-events": "none",
            }
        )
        return ElementTree.tostring(self._root, encoding="unicode")

    def _add(self, tag: str, hover: str, attributes: dict[str, float | str]) -> ElementTree.Element:
        written = {name.replace("_", "-"): _number(value) for name, value in attributes.items()}
        element = ElementTree.SubElement(self._into, tag, written)
        if hover:
            element.set("pointer-events", "auto")
            ElementTree.SubElement(element, "title").text = _printable(hover)
        return element


def _printable(text: str) -> str:
    """Return `text` without unprintable characters, which XML may not allow."""
    return "".join(char for char in text if char.isprintable() or char in "\n\t")
