"""What the deliveries of the courier have in common."""

from __future__ import annotations

import ssl

TIMEOUT = 25.0  # seconds for one answer of a server; the node gives the whole attempt as long


def network_problem(error: BaseException) -> str:
    """Describe the innermost cause of an error; the text of the outer ones can have a URL."""
    problem = type(error).__name__
    cause: BaseException | None = error
    while cause is not None:
        if isinstance(cause, ssl.SSLCertVerificationError):
            return f"the certificate is not trusted: {cause.verify_message}"
        if isinstance(cause, ssl.SSLError):
            return f"TLS failed: {cause.reason}"
        if isinstance(cause, TimeoutError):
            return "no response in time"
        if isinstance(cause, OSError) and isinstance(cause.strerror, str):
            problem = cause.strerror
        wrapped = (item for item in cause.args if isinstance(item, BaseException))  # by urllib3
        cause = cause.__cause__ or cause.__context__ or next(wrapped, None)
    return problem
