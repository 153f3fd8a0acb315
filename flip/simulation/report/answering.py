"""The computation of a run's results from its recording."""

from __future__ import annotations

from flip.simulation.report.answers import Answers, Traffic
from flip.simulation.report.failures import detect
from flip.simulation.report.ownerships import Ownerships
from flip.simulation.report.recording import Recording


def answer(
    recording: Recording, seed: int, violation: str | None = None, uplink: str | None = None
) -> Answers:
    """Compute the results of a recorded run.

    :param violation: the report of the safety violation that ended the run, if any.
    :param uplink: the interface that carried gossip as well as addresses.
    """
    detection = detect(recording)
    seconds = recording.end
    return Answers(
        seed=seed,
        duration=seconds,
        failures=detection.failures,
        data=list(Ownerships(recording)),
        traffic={
            id: Traffic(recording.sent[id] / seconds, recording.sent_bytes[id] / seconds)
            for id in recording.life
        },
        false_downs=detection.false_downs,
        false_suspicions=detection.false_suspicions,
        violation=violation,
        gossip_interface=uplink,
    )
