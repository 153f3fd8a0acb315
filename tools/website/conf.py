"""Sphinx's configuration for the manual, and search entries for the rows of its tables."""

from docutils import nodes
from pygments.lexers.special import TextLexer
from sphinx import addnodes
from sphinx.application import Sphinx

from flip.base.version import version as flip_version

project = "flip"
release = flip_version()
root_doc = "README"
extensions = ["myst_parser"]
myst_heading_anchors = 6  # resolves the fragments that GitHub gives to headings
smartquotes = False  # would turn the two hyphens of a flag into a dash
highlight_language = "none"
suppress_warnings = ["misc.highlighting_failure"]  # many samples are fragments

html_theme = "furo"
html_title = f"flip {release}"
html_static_path = ["static"]
html_css_files = ["manual.css"]
html_copy_source = False
html_show_copyright = False
html_use_index = False
html_show_search_summary = False  # a browser cannot fetch the excerpts from file://


def index_rows(app: Sphinx, document: nodes.document) -> None:
    """Make a search for an alarm code, a setting or a field lead to the row that defines it.

    A row defines the names in its first cell, if that cell begins with code.
    """
    for row in document.findall(nodes.row):
        cell = row[0]
        names = [literal.astext() for literal in cell.findall(nodes.literal)]
        if not names or not cell.astext().startswith(names[0]):
            continue
        fragment = nodes.make_id(f"row-{names[0]}")
        while fragment in document.ids:
            fragment += "-"
        document.ids[fragment] = row
        row["ids"].append(fragment)
        entries = [("single", name, fragment, "main", None) for name in names]
        cell.append(addnodes.index(entries=entries))


def setup(app: Sphinx) -> None:
    """Register the additions with Sphinx."""
    app.add_lexer("mermaid", TextLexer)  # drawing a diagram would need a script from another host
    app.connect("doctree-read", index_rows)
