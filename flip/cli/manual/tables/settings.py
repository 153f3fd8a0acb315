"""The rows for the settings. Their texts are attributes, because the JSON schema has them too."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

from flip.config.declarations import HOOK, ID, NAME, Setting
from flip.config.sections.address_settings import CONFIG
from flip.config.sections.alert import ALERT
from flip.config.sections.check_settings import CHECK
from flip.config.sections.cloud import CLOUD
from flip.config.sections.http import HTTP
from flip.config.sections.keepalived_notify import ENTRY
from flip.config.settings import SERVER, TOP, WITNESS
from flip.config.system_settings import POINT, SYSTEM

SECTIONS: dict[str, Sequence[Setting]] = {
    "top-level": TOP,
    "alert": ALERT,
    "witness": WITNESS,
    "http": HTTP,
    "servers": SERVER,
    "cluster": SYSTEM,
    "check": CHECK,
    "cloud": CLOUD,
    "data": POINT,
    "keepalived_notify": ENTRY,
    "addresses": CONFIG,
}
# A schema's description is written for error messages. The tables use the terms that the top of
# docs/reference/configuration.md defines instead.
SHORT_FORMS = (
    (re.escape(str(ID["description"])), "server ID"),
    (re.escape(str(NAME["description"])), "name"),
    (re.escape(str(HOOK["description"])), "program"),
    (r"a number of milliseconds from (\d+) to 86400000", r"at least \1 ms"),
    (r"an integer from (\d+) to (\d+)", r"integer, \1 to \2"),
    (r" \(to give a server .*", ""),
    (r"^true or false$", "boolean"),
    (r"^(an?|one of) ", ""),
)


def setting_rows(section: str) -> Iterator[tuple[str, ...]]:
    """Yield the names of the columns, and a row for each setting of a section."""
    yield "setting", "default", "value", "description"
    for setting in SECTIONS[section]:
        yield f"`{setting.name}`", setting.stated_default, _value(setting), setting.text


def _value(setting: Setting) -> str:
    text: str = setting.schema.get("description", "an object")
    for phrase, short in SHORT_FORMS:
        text = re.sub(phrase, short, text)
    return text
