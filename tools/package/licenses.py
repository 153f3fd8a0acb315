"""The paragraphs of the packages' copyright file, for Python and each bundled library."""

from __future__ import annotations

import json
import re
import sys
from collections.abc import Iterable, Iterator
from importlib.metadata import Distribution, distributions
from pathlib import Path

LICENSE_FILE = re.compile(r"LICEN[CS]E|COPYING|NOTICE")
COPYRIGHT_LINE = re.compile(r"^\s*Copyright (?:\([cC]\) |© )?(\d{4}.*[A-Za-z].*)$", re.M)
# The file has the text of this license once. Debian Policy also requires the path.
APACHE_TERMS = "TERMS AND CONDITIONS FOR USE, REPRODUCTION, AND DISTRIBUTION"
APACHE_REFERENCE = (
    "The Apache License 2.0 is in the file LICENSE.Apache-2.0, and on Debian systems\n"
    "also in /usr/share/common-licenses/Apache-2.0.\n"
)
SQLITE_NOTICE = "SQLite is in the public domain; see https://sqlite.org/copyright.html."


def paragraphs(prefix: Path, site: Path) -> Iterator[str]:
    """Yield those of the conda packages in `prefix`, and of the libraries in `site`.

    :raises SystemExit: one has no license file, so it must not be distributed.
    """
    for record in sorted(prefix.glob("conda-meta/*.json")):
        yield _of_conda_package(prefix / "downloads" / record.stem / "info")
    for library in sorted(distributions(path=[str(site)]), key=lambda found: found.name.lower()):
        if library.name != "flip":
            yield _of_library(library)


def apache_license(prefix: Path) -> str:
    """Return the text of the Apache License 2.0, which is that of OpenSSL."""
    (file,) = prefix.glob("downloads/openssl-*/info/licenses/LICENSE.txt")
    return file.read_text()


def _of_conda_package(info: Path) -> str:
    index = json.loads((info / "index.json").read_text())
    texts = [file.read_text() for file in sorted(info.glob("licenses/*"))]
    if index["license"] == "blessing":
        texts = [SQLITE_NOTICE]
    files = map(Path, (info / "files").read_text().splitlines())
    if index["name"] == "python":
        patterns = {"bin/*", "lib/python3*"}
    else:
        patterns = {f"lib/{file.stem}.so*" for file in files if file.full_match("lib/*.so")}
    return _paragraph(index["name"], index["version"], index["license"], patterns, texts)


def _of_library(library: Distribution) -> str:
    files = [file for file in library.files or () if file.parts[0] != ".."]
    texts = [
        file.read_text()
        for file in files
        if file.parts[0].endswith(".dist-info") and LICENSE_FILE.match(file.name)
    ]
    patterns = {
        f"lib/*/site-packages/{file.parts[0]}{'/*' if len(file.parts) > 1 else ''}"
        for file in files
    }
    return _paragraph(library.name, library.version, _license_name(library), patterns, texts)


def _license_name(library: Distribution) -> str:
    """Return the short name of a library's license, from the most precise field that it sets."""
    fields = library.metadata
    classifiers = fields.get_all("Classifier", [])
    names: list[str] = [
        *fields.get_all("License-Expression", []),
        *(name.split(" :: ")[-1] for name in classifiers if name.startswith("License ::")),
        *fields.get_all("License", []),
        "other",
    ]
    return names[0].splitlines()[0].removesuffix(" License")


def _paragraph(
    name: str, version: str, license: str, patterns: Iterable[str], texts: list[str]
) -> str:
    """Return a paragraph in Debian's format; the patterns are relative to the payload."""
    if not texts:
        sys.exit(f"{name} has no license file, so the packages cannot bundle it")
    text = "\n".join(APACHE_REFERENCE if APACHE_TERMS in part else part for part in texts)
    holders = dict.fromkeys(COPYRIGHT_LINE.findall(text)) or [f"the {name} authors"]
    lines = [
        "Files:",
        *(f" */payload/{pattern}" for pattern in sorted(patterns)),
        f"Comment: {name} {version}",
        "Copyright:",
        *(f" {holder}" for holder in holders),
        f"License: {license.replace(' OR ', ' or ').replace(' AND ', ' and ')}",
        *(f" {line.rstrip() or '.'}" for line in text.strip().splitlines()),
    ]
    return "\n".join(lines) + "\n"
