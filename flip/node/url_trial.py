"""Asks the courier whether a URL of `send` is usable, so that the node never imports Apprise."""

from __future__ import annotations

import sys

import msgspec

from flip.base.subprocesses import run_command
from flip.errors import NoExitStatus
lazy from flip.monitoring.alerts.destinations.courier.job import JobOutcome, ServiceJob
lazy from flip.monitoring.alerts.destinations.dispatch import ARGUMENTS

TIMEOUT = 8.0  # seconds; a review must end within 10


def tried_url_problem(url: str) -> str:
    """Return why Apprise cannot use a URL, or "". Blocks, but needs no network."""
    job = msgspec.json.encode(ServiceJob(url=url, proxy=None, directory="/"))
    try:
        done = run_command((sys.executable, *ARGUMENTS), timeout=TIMEOUT, input=job.decode())
        return msgspec.json.decode(done.stdout, type=JobOutcome).error or ""
    except (NoExitStatus, msgspec.DecodeError) as error:
        return f"the URL could not be validated: {error}"
