"""Redaction of URLs in messages: any part except scheme, host and port may hold a secret."""

from __future__ import annotations

import re

# The part of a URL that may be shown. The URL may be malformed, so a host matches only if it
# cannot be the start of "user:password@".
_PUBLIC = r"""
    :(?:\\?/){2}                                # JSON may escape the slashes
    (?>(?: (?:\[[\w:.%]+\] | [\w.-]+) (?::\d+)? # host and port
        (?:/ | (?=[?\#"\s]|$))
    )?)                                         # not `?+`, which is faulty before Python 3.11.5
"""
_URL_IN_TEXT = re.compile(rf"({_PUBLIC})\S+", re.VERBOSE)
# Group 1 is the confidential rest, up to the end of the JSON string.
URL_IN_JSON = re.compile(rf'{_PUBLIC}((?:[^"\\\n]|\\.)+)', re.VERBOSE)


def redact_urls(text: str) -> str:
    """Replace the credentials, path, query and fragment of each URL in `text` with "..."."""
    return _URL_IN_TEXT.sub(r"\1...", text)
