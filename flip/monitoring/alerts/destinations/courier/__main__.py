"""Runs the job on standard input, and prints its outcome."""

from __future__ import annotations

import resource
import signal
import sys
from contextlib import suppress

import msgspec

from flip.errors import DeliveryFailed
from flip.monitoring.alerts.destinations.courier.job import Job, JobOutcome, MailJob

LIFETIME = 30  # seconds; it only matters if the node has died
MOST_MEMORY = 256 << 20  # bytes; the libraries would store an endless answer


def main() -> None:
    """Deliver, and import only the library that the job needs."""
    signal.alarm(LIFETIME)
    with suppress(ValueError):  # the limit is lower already
        resource.setrlimit(resource.RLIMIT_DATA, (MOST_MEMORY, MOST_MEMORY))
    outcome = JobOutcome()
    try:
        job = msgspec.json.decode(sys.stdin.buffer.read(), type=Job)
        if isinstance(job, MailJob):
            from flip.monitoring.alerts.destinations.courier.smtp import submit

            submit(job)
        else:
            from flip.monitoring.alerts.destinations.courier.services import notify

            notify(job, outcome.hosts)
    except DeliveryFailed as error:
        outcome.error = error.details.encode(errors="replace").decode()
        outcome.retry_after = error.retry_after
    except ImportError as error:
        outcome.error = f"flip's installation is incomplete: {error}"
    except MemoryError:
        outcome.error = "the server's answer is too long"
    except Exception as error:  # noqa: BLE001 - its text or traceback could quote a secret
        outcome.error = f"an unexpected {type(error).__name__}"
    sys.stdout.buffer.write(msgspec.json.encode(outcome))


if __name__ == "__main__":
    main()
