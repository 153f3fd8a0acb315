"""The released helpers of configuration validation.

A function that takes `self` runs as a method of a current class; see `flip.adapters`.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import make_dataclass
from pathlib import Path
from typing import Any

from flip.config import Config
from flip.config.loading import from_document, read_document
from flip.config.locations import ValidationIssue
from flip.config.parsing.document import Document
from flip.config.schema import _validator
from flip.config.validation.data_warnings import faults
from flip.config.validation.warnings import Host

Schema = Mapping[str, Any]
Check = Callable[[Any, Any, Schema], bool]


def _dataclass_fields(named_tuple: Any) -> object:
    return vars(make_dataclass(named_tuple.__name__, named_tuple._fields))["__dataclass_fields__"]


# These named tuples were released as dataclasses. With their fields, `dataclasses` accepts them.
DOCUMENT_FIELDS = _dataclass_fields(Document)
ISSUE_FIELDS = _dataclass_fields(ValidationIssue)


def validator() -> Any:
    """Return the jsonschema validator for configuration files."""
    return _validator()


def has_repeated_texts(value: list[Any]) -> bool:
    """Return whether a string occurs twice in a list."""
    texts = [item for item in value if isinstance(item, str)]
    return len(set(texts)) < len(texts)


def host(self: Host, interfaces: Collection[str], mode: int) -> None:
    """Describe a host that has this process's encoding and no known mounts."""
    Host.__init__(self, interfaces, mode, sys.getfilesystemencoding(), {})


def data(config: Config, host: Host) -> Iterator[ValidationIssue]:
    """Yield the warnings about data points, which have never depended on the host."""
    return faults(config)


def load_file(
    path: Path | str, *, id: str | None = None, environ: Mapping[str, str] = os.environ
) -> tuple[Config, Mapping[str, Any]]:
    """Load a configuration file like `load`, and also return its JSON value.

    :raises ConfigError: as with `load`.
    """
    document = read_document(path)
    return from_document(path, document, id, environ), document.value
