"""What a running node can say to an operator, as far as its source tells.

Most lines of the log are put together far from the call that logs them: in a variable, by a
function that describes something, by whoever was given ``warn`` as a callback. So the source is
read backwards, from those calls to the texts. Where that comes to nothing there is a `GAP`. Types
are not known: of `x.name()` every public method `name` is meant, of a callback its name.
"""

from __future__ import annotations

import ast
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator
from pathlib import Path

import flip.errors

FLIP = Path(flip.errors.__file__).parent
ELSEWHERE = ("simulation/", "demo/", "hooks/")  # no part of a running node
LEVELS = {"info", "warn", "error", "critical"}
STATUS = "status"  # the level of what `flip status` shows and nobody logs
# The functions that make the details of `flip status`; alarms are looked up by their codes.
SHOWN = {"_troubles", "_show_troubles", "why_waiting", "obstacle", "_explain"}
EXCLUDES = "exclude"  # takes the reason why a node is not eligible
GAP = "..."  # what only a running node knows
FEW = 2  # words of a line that say too little without what is put into it
PLACEHOLDER = re.compile(r"\{(\w+)[^{}]*\}")
FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef, ast.Lambda)


class Place:
    """A function, a class, or a module's own lines, with what is around it."""

    def __init__(self, node: ast.AST, module: str, owner: str, outer: Place | None) -> None:
        self.node, self.module, self.owner, self.outer = node, module, owner, outer
        self.name: str = getattr(node, "name", "")
        args = node.args if isinstance(node, FUNCTIONS) else None
        self.parameters = [one.arg for one in (*args.args, *args.kwonlyargs)] if args else []
        if self.parameters[:1] == ["self"]:
            del self.parameters[0]
        self.needed = len(self.parameters) - (len(args.defaults) if args else 0)
        self.inside = list(_inside(node))


def _inside(node: ast.AST) -> Iterator[ast.AST]:
    """What belongs to a function itself, not to one that is defined in it."""
    for child in ast.iter_child_nodes(node):
        yield child
        if not isinstance(child, (*FUNCTIONS, ast.ClassDef)):
            yield from _inside(child)


Value = tuple[ast.expr, Place]


class Source:
    """The functions of a running node, and who calls them; `told` is what it is for."""

    def __init__(self) -> None:
        self._places: list[Place] = []
        self._own: dict[tuple[str, str, str], Place] = {}  # by module, class and name
        self._public: dict[str, list[Place]] = defaultdict(list)
        self._lambdas: dict[ast.AST, Place] = {}
        self._imports: dict[tuple[str, str], tuple[str, str]] = {}  # by module and name
        for path in sorted(FLIP.rglob("*.py")):
            module = path.relative_to(FLIP).as_posix()
            if not module.startswith(ELSEWHERE):
                self._add(Place(ast.parse(path.read_text()), module, "", None))
        self._calls: dict[Place | str, list[tuple[ast.Call, Place]]] = defaultdict(list)
        self._handed: dict[Place, set[str]] = defaultdict(set)  # under which names, as callbacks
        for place in self._places:
            for node in place.inside:
                if isinstance(node, ast.Call):
                    self._note(node, place)
        self._open: set[ast.AST] = set()  # what is being looked up

    def _add(self, place: Place) -> None:
        self._places.append(place)
        for node in place.inside:
            if isinstance(node, ast.ImportFrom) and node.module:
                source = node.module.removeprefix("flip.").replace(".", "/")
                for one in node.names:
                    self._imports[place.module, one.asname or one.name] = f"{source}.py", one.name
            elif isinstance(node, ast.ClassDef):
                self._add(Place(node, place.module, node.name, place))
            elif isinstance(node, FUNCTIONS):
                function = Place(node, place.module, place.owner, place)
                self._add(function)
                if isinstance(node, ast.Lambda):
                    self._lambdas[node] = function
                    continue
                self._own[place.module, place.owner, node.name] = function
                if place.owner and not node.name.startswith("_"):
                    self._public[node.name].append(function)

    def _note(self, call: ast.Call, place: Place) -> None:
        """Remember whom a call calls, and which functions it hands on."""
        called = self._meant(call.func, place)
        for one in called:
            self._calls[one].append((call, place))
        arguments = [(keyword.arg, keyword.value) for keyword in call.keywords if keyword.arg]
        for one in called:
            if isinstance(one, Place):
                arguments += zip(one.parameters, call.args, strict=False)
        for name, value in arguments:
            for one in self._meant(value, place):
                if isinstance(one, Place):
                    self._handed[one].add(name.strip("_"))

    def _meant(self, function: ast.expr, place: Place) -> list[Place | str]:
        """The functions that an expression may name; of a callback the name."""
        match function:
            case ast.Lambda():
                return [self._lambdas[function]]
            case ast.Attribute(ast.Name("self"), name):
                return [self._own.get((place.module, place.owner, name), name.strip("_"))]
            case ast.Name(name):
                held = list(_assigned(place.inside, name))
                if held:
                    return [one for value in held for one in self._meant(value, place)]
                module, origin = self._imports.get((place.module, name), (place.module, name))
                return [self._found(module, origin) or name]
            case ast.Attribute(ast.Name(package), name) if (place.module, package) in self._imports:
                path, module = self._imports[place.module, package]
                found = self._found(f"{path.removesuffix('.py')}/{module}.py", name)
                return [found] if found else []
            case ast.Attribute(value, name) if not _is_log(value):
                return [*self._public[name]]
        return []

    def _found(self, module: str, name: str) -> Place | None:
        """A function of a module, or what makes one of a class."""
        return self._own.get((module, "", name)) or self._own.get((module, name, "__init__"))

    def told(self) -> dict[str, set[str]]:
        """The levels of each sentence; in place of what is not known yet there is a `GAP`."""
        found: dict[str, set[str]] = defaultdict(set)
        for place in self._places:
            if place.name in SHOWN:
                for text in self._shown(place):
                    found[text].add(STATUS)
            for node in place.inside:
                if isinstance(node, ast.Call) and node.args:
                    if getattr(node.func, "attr", "") == EXCLUDES:
                        for text in self.texts(node.args[0], place):
                            found[text].add(STATUS)
                    levels = self._levels(node.func, place) & LEVELS
                    for text in self._logged(node, place) if levels else ():
                        found[text] |= levels
        return {text: levels for text, levels in found.items() if re.search(r"\w", text)}

    def _levels(self, function: ast.expr, place: Place) -> set[str]:
        """At which levels a call may log, if it does."""
        if isinstance(function, ast.Name):
            values = self._values(function, place)
            return {level for value, where in values for level in self._levels(value, where)}
        return {
            node.attr
            for node in ast.walk(function)
            if isinstance(node, ast.Attribute) and _is_log(node.value)
        }

    def _logged(self, call: ast.Call, place: Place) -> Iterator[str]:
        known = {keyword.arg: keyword.value for keyword in call.keywords if keyword.arg}
        for format in self.texts(call.args[0], place):
            parts = PLACEHOLDER.split(format)
            yield from self._joined(
                [known.get(part) if at % 2 else part for at, part in enumerate(parts)], place
            )

    def _shown(self, place: Place) -> Iterator[str]:
        """All sentences in a function, wherever in it they stand."""
        parts = {
            part
            for node in place.inside
            if isinstance(node, ast.JoinedStr)
            for part in ast.walk(node)
            if part is not node
        }
        documentation = ast.get_docstring(place.node, clean=False)  # type: ignore[arg-type]
        for node in place.inside:
            if isinstance(node, ast.JoinedStr | ast.Constant) and node not in parts:
                yield from (
                    text
                    for text in self.texts(node, place)
                    if " " in text.strip() and text != documentation
                )

    def texts(self, node: ast.expr | None, place: Place) -> list[str]:
        """What an expression may be."""
        match node:
            case ast.Constant(str(text)):
                return [text]
            case ast.JoinedStr(parts):
                return self._joined(
                    [part.value if isinstance(part, ast.Constant) else part for part in parts],
                    place,
                )
            case ast.FormattedValue(value) | ast.Call(ast.Name("str"), [value]):
                return self.texts(value, place)
            case ast.Call(ast.Attribute(ast.Constant(), "join"), [ast.Call(ast.Attribute(value))]):
                return self.texts(value, place)  # of what a dictionary has, one after another
            case ast.IfExp(_, one, other):
                return self.texts(one, place) + self.texts(other, place)
            case ast.BoolOp(_, values):
                return [text for value in values for text in self.texts(value, place)]
        if node is None or node in self._open:  # what refers to itself has no end
            return [GAP]
        self._open.add(node)
        found = [text for value in self._values(node, place) for text in self.texts(*value)]
        self._open.discard(node)
        return [text for text in dict.fromkeys(found) if text.strip(" .")] or [GAP]

    def _joined(self, parts: list[ast.expr | str | None], place: Place) -> list[str]:
        """A line with what is put into it, where that has to be known to understand it.

        There are as many lines as it takes to see each form of each part.
        """
        brief = len(re.findall(r"[\w']+", " ".join(p for p in parts if isinstance(p, str)))) <= FEW
        forms = [
            [part] if isinstance(part, str) else self.texts(part, place) if brief else [GAP]
            for part in parts
        ]
        return [
            "".join(form[at % len(form)] for form in forms) for at in range(max(map(len, forms)))
        ]

    def _values(self, node: ast.expr, place: Place) -> Iterator[Value]:
        """Where a variable, an attribute or a call gets its value from."""
        match node:
            case ast.Name(name) if name in place.parameters:
                for call, caller in self._calls_of(place):
                    given = dict(zip(place.parameters, call.args, strict=False))
                    given |= {keyword.arg: keyword.value for keyword in call.keywords}
                    if name in given:
                        yield given[name], caller
            case ast.Name(name):
                values = list(_assigned(place.inside, name))
                yield from ((value, place) for value in values)
                if not values and place.outer is not None:
                    yield from self._values(node, place.outer)
            case ast.Attribute(ast.Name("self"), name):
                own = self._own.get((place.module, place.owner, name))
                if own is not None:
                    yield from _returned(own)
                for one in self._places:
                    if (one.module, one.owner) == (place.module, place.owner):
                        yield from ((value, one) for value in _assigned(one.inside, f".{name}"))
            case ast.Call(function):
                for called in self._meant(function, place):
                    if isinstance(called, Place):
                        yield from _returned(called)

    def _calls_of(self, place: Place) -> Iterator[tuple[ast.Call, Place]]:
        yield from self._calls[place]
        for name in self._handed[place]:
            for call, caller in self._calls[name]:
                given = len(call.args) + len(call.keywords)
                if place.needed <= given <= len(place.parameters):
                    yield call, caller


def _assigned(nodes: Iterable[ast.AST], name: str) -> Iterator[ast.expr]:
    """What a variable, or with a dot before its name an attribute of ``self``, is set to."""
    for node in nodes:
        match node:
            case ast.Assign(targets, value):
                yield from (value for target in targets if _name(target) == name)
            case ast.AnnAssign(target, _, value) | ast.NamedExpr(target, value):
                if value is not None and _name(target) == name:
                    yield value


def _name(target: ast.expr) -> str:
    if isinstance(target, ast.Subscript):  # what is put into a dictionary is its value
        target = target.value
    return f".{target.attr}" if isinstance(target, ast.Attribute) else getattr(target, "id", "")


def _returned(place: Place) -> Iterator[Value]:
    if isinstance(place.node, ast.Lambda):
        yield place.node.body, place
    for node in place.inside:
        if isinstance(node, ast.Return | ast.Yield) and node.value is not None:
            yield node.value, place


def _is_log(node: ast.expr) -> bool:
    maker = node.func if isinstance(node, ast.Call) else None
    return _name(node) == "_log" or (maker is not None and _name(maker) == "Logger")
