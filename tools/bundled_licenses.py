"""Print a paragraph of debian/copyright for each library in a directory."""

from __future__ import annotations

import re
import sys
from importlib.metadata import Distribution, distributions

LICENSE_FILE = re.compile(r"LICEN[CS]E|COPYING|NOTICE")
COPYRIGHT_LINE = re.compile(r"^\s*Copyright (?:\([cC]\) |© )?(\d{4}.*[A-Za-z].*)$", re.M)
# Debian Policy requires a reference instead of the full text of this license.
APACHE_TERMS = "TERMS AND CONDITIONS FOR USE, REPRODUCTION, AND DISTRIBUTION"
APACHE_REFERENCE = "The Apache License 2.0 is in /usr/share/common-licenses/Apache-2.0.\n"


def license_name(library: Distribution) -> str:
    """Return the short name of a library's license, from the most precise field that it sets."""
    fields = library.metadata
    classifiers = fields.get_all("Classifier", [])
    names: list[str] = [
        *fields.get_all("License-Expression", []),
        *(one.split(" :: ")[-1] for one in classifiers if one.startswith("License ::")),
        *fields.get_all("License", []),
        "other",
    ]
    name = names[0].splitlines()[0].removesuffix(" License")
    return name.replace(" OR ", " or ").replace(" AND ", " and ")


def paragraph(library: Distribution) -> str:
    """Return the paragraph of one library.

    :raises SystemExit: the library has no license file, so it must not be distributed.
    """
    files = [file for file in library.files or () if file.parts[0] != ".."]
    texts = [
        file.read_text()
        for file in files
        if file.parts[0].endswith(".dist-info") and LICENSE_FILE.match(file.name)
    ]
    if not texts:
        sys.exit(f"{library.name} has no license file, so the package cannot bundle it")
    text = "\n".join(APACHE_REFERENCE if APACHE_TERMS in one else one for one in texts)
    patterns = {file.parts[0] + ("/*" if len(file.parts) > 1 else "") for file in files}
    holders = dict.fromkeys(COPYRIGHT_LINE.findall(text)) or [f"the {library.name} authors"]
    lines = [
        "Files:",
        *(f" */library/{pattern}" for pattern in sorted(patterns)),
        f"Comment: {library.name} {library.version}",
        "Copyright:",
        *(f" {holder}" for holder in holders),
        f"License: {license_name(library)}",
        *(f" {line.rstrip() or '.'}" for line in text.strip().splitlines()),
    ]
    return "\n".join(lines)


if __name__ == "__main__":
    for found in sorted(distributions(path=sys.argv[1:]), key=lambda one: one.name.lower()):
        if found.name != "flip":
            print(f"\n{paragraph(found)}")
