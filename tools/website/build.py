"""Build the manual as a site: ``python -m tools.website.build TREE OUTPUT``, or `make docs`.

Sphinx reads a copy of the Markdown, to which this module adds the generated tables, the navigation
from docs/README.md, and a page for each linked file or directory. Sphinx reports dead links, dead
fragments and pages that the navigation lacks.
"""

from __future__ import annotations

import re
import shutil
import sys
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory
from urllib.parse import quote, unquote, urlsplit

from markdown_it import MarkdownIt
from sphinx.cmd.build import build_main

from flip.cli.manual.pages import with_tables

INDEX = "docs/README.md"
PAGES = (
    "*.md",
    "docs/**/*.md",
    "flip/README.md",
    "models/*.md",
    "packaging/README.md",
    "tests/**/README.md",
)
# Keeps a page out of the navigation and the search.
UNLISTED = "---\norphan: true\nnosearch: true\n---\n"


def targets(text: str, directory: Path, attribute: str = "href") -> Iterator[Path]:
    """Yield the paths of the relative links in Markdown or, with "src", those of its images."""
    for block in MarkdownIt().parse(text):
        for token in block.children or ():
            url = urlsplit(str(token.attrs.get(attribute, "")))
            if url.path and not url.scheme:
                yield (directory / unquote(url.path)).resolve()


def navigation(tree: Path) -> str:
    """Return the directives for the sidebar, which has a group for each section of the index."""
    index = tree / INDEX
    lines = ["", "```{toctree}", ":hidden:", f"Contents <{INDEX}>", "```"]
    listed = {index, tree / "README.md"}
    for section in index.read_text("utf-8").split("\n## ")[1:]:
        caption, _, text = section.partition("\n")
        lines += ["```{toctree}", ":hidden:", f":caption: {caption}"]
        for page in targets(text, index.parent):
            if page.suffix == ".md" and page not in listed:
                listed.add(page)
                lines.append(str(page.relative_to(tree)))
        lines.append("```")
    return "\n".join(lines)


def write(path: Path, content: bytes) -> None:
    """Write a file, and create its directory if necessary."""
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content)


def add_listing(path: Path, tree: Path, sources: Path) -> None:
    """Add a page that shows a text file, or one that lists a directory and pages for its files.

    The page for NAME is NAME.md, which is where Sphinx looks when it resolves a link to NAME.
    """
    if path.is_dir():
        body = ""
        for file in sorted(path.rglob("*")):
            if file.is_file() and file.suffix != ".pyc":
                add_listing(file, tree, sources)
                link = quote(str(file.relative_to(path.parent)))
                body += f"- [`{file.relative_to(path)}`]({link})\n"
    else:
        text = path.read_text("utf-8")
        fence = "```" + max(re.findall("`+", text), default="")
        body = f"{fence}\n{text.rstrip()}\n{fence}\n"
    name = path.relative_to(tree)
    write(sources / f"{name}.md", f"{UNLISTED}# `{name}`\n\n{body}".encode())


def copy_page(page: Path, tree: Path, sources: Path) -> None:
    """Copy a page with its tables and images, and add listings of the files that it links to."""
    text = with_tables(page.read_text("utf-8"))
    for image in targets(text, page.parent, "src"):
        if image.is_file():
            write(sources / image.relative_to(tree), image.read_bytes())
    for path in targets(text, page.parent):
        is_in_tree = path.exists() and tree in path.parents
        if is_in_tree and path.suffix != ".md":
            add_listing(path, tree, sources)
    if page == tree / "README.md":
        text += navigation(tree)
    write(sources / page.relative_to(tree), text.encode())


def main(tree: Path, output: Path) -> None:
    """Build the site in `output`, and exit with an error if Sphinx warns of anything."""
    with TemporaryDirectory(prefix="flip-docs-") as directory:
        sources = Path(directory, "sources")
        for pattern in PAGES:
            for page in tree.glob(pattern):
                copy_page(page, tree, sources)
        options = ["--quiet", "--fail-on-warning", "--conf-dir", str(Path(__file__).parent)]
        options += ["--doctree-dir", f"{directory}/cache"]
        if build_main([*options, str(sources), str(output)]):
            sys.exit(f'The manual has errors. Add a page that is in no "toctree" to {INDEX}.')
    shutil.copy(output / "README.html", output / "index.html")
    print(f"built {(output / 'index.html').as_uri()}")


if __name__ == "__main__":
    main(Path(sys.argv[1]).resolve(), Path(sys.argv[2]).resolve())
