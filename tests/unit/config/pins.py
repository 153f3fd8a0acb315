"""Reads and writes pins. A *pin* records the cluster-wide settings that a release accepts.

``make pin`` runs this module, which writes the pin of the version in flip/base/version.py.
"""

import json
import re
import sys
from pathlib import Path

from packaging.version import Version

from flip.base.version import NEXT, RELEASED
from flip.cluster.consensus.revision import OWN
from flip.config.declarations import structure
from flip.config.sections.address_settings import CONFIG
from flip.config.settings import schema

DIRECTORY = Path(__file__).with_name("pinned")
REQUIRED_SINCE = Version("0.4.0")
SYSTEM = "cluster.system.*"


def choices(definition, path=()):
    """Yield each place in a schema that has named settings or fixed values, with those."""
    settings = dict(definition.get("properties", {}))
    if names := [*settings, *definition.get("enum", ())]:
        yield ".".join(path), set(names)
    if isinstance(definition.get("additionalProperties"), dict):
        settings["*"] = definition["additionalProperties"]
    for name, setting in settings.items():
        yield from choices(setting, (*path, name))
    for form in definition.get("anyOf", ()):
        yield from choices(form, path)
    if "items" in definition:
        yield from choices(definition["items"], path)


def declared():
    """Return the `choices` of the cluster-wide settings."""
    file = schema()
    for name in OWN:
        del file["properties"][name]
    found = {}
    for place, names in (*choices(file), *choices(structure("", CONFIG), (SYSTEM, "config"))):
        found.setdefault(place, set()).update(names)
    return found


def read(directory=DIRECTORY):
    """Return all pins by version, oldest first."""
    files = sorted(directory.glob("*.json"), key=lambda file: Version(file.stem))
    return {file.stem: json.loads(file.read_text()) for file in files}


def missing(changelog, version, *, released):
    """Return the releases that lack a pin: those in a changelog, and `version` if it is one."""
    releases = set(re.findall(r"(?m)^## (\d+\.\d+\.\d+)", changelog))
    if released:
        releases.add(version)
    unpinned = releases - read().keys()
    return sorted(release for release in unpinned if Version(release) >= REQUIRED_SINCE)


def write(version, *, released, directory=DIRECTORY):
    """Pin the settings of this code as those of a version, and return the file.

    :raises SystemExit: the version is not a release, or already has a different pin.
    """
    if not released:
        sys.exit(f"{version} is not a release; set RELEASED in flip/base/version.py first")
    pin = {
        "settings": {place: sorted(names, key=str) for place, names in declared().items()},
    }
    file = directory / f"{version}.json"
    if read(directory).get(version, pin) != pin:
        sys.exit(f"{file} has different settings; delete it only if {version} was not distributed")
    file.write_text(json.dumps(pin, indent=2) + "\n")
    return file


if __name__ == "__main__":
    print(f"Wrote {write(NEXT, released=RELEASED)}; add it to the release commit.")
