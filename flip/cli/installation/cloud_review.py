"""What ``flip init`` and ``flip check`` make of a trial of the node's cloud.

No start, restart or reload runs the trial, and an outage of the API is only a warning here too.
"""

from __future__ import annotations

from dataclasses import replace
from typing import NamedTuple

from flip.base.escaping import escape_line
from flip.cloud.worker.messages import FOREIGN
from flip.config import Config, Problem
from flip.config.identity import is_local
from flip.config.locations import ValidationIssue
from flip.config.sections.cloud import uses_cloud
from flip.errors import ConfigError, SystemdUnavailable
from flip.units.service_trial import testable_service, try_service

PROGRAM = "flip.node.cloud_trial"


class CloudReview(NamedTuple):
    """The result of `review`.

    :ivar mistakes: what needs an operator.
    :ivar doubts: why the trial has had no result.
    :ivar takeovers: the VIPs that a host outside the cluster has.
    :ivar context: as whom it ran, for a message.
    """

    mistakes: list[Problem]
    doubts: list[Problem]
    takeovers: list[Problem]
    context: str


def review(config: Config) -> CloudReview:
    """Try the cloud as the service would, if this user can, and else as this user. Blocks."""
    unit = testable_service(config.path, config.id)
    try:
        trial = try_service(unit, config.path, config.id, program=PROGRAM)
    except SystemdUnavailable as error:
        return CloudReview([], [_untried(error.details)], [], "")
    placed = [problem for problem in trial.problems if problem.place]
    takeovers = [problem for problem in placed if FOREIGN in problem.message]
    mistakes = [problem for problem in placed if problem not in takeovers]
    doubts = [_untried(problem.message) for problem in trial.problems if not problem.place]
    for system, _, reason in trial.failures:
        doubts.append(ValidationIssue(("cluster", "system", system, "cloud"), reason).problem)
    return CloudReview(mistakes, doubts, takeovers, trial.context(unit))


def _untried(reason: str) -> Problem:
    return Problem("", escape_line(f"the cloud cannot be tried: {reason}"))


def checked(config: Config) -> tuple[Config, str]:
    """Return a configuration with the warnings about its cloud, if this is the node's host.

    :returns: also the words that end the verdict of ``flip check``; empty without a trial.
    :raises ConfigError: the API has answered that it cannot route an address here.
    """
    # The trial reads the file again, which is not possible with a pipe.
    if not (uses_cloud(config) and is_local(config.me.ip) and config.path.is_file()):
        return config, ""
    mistakes, doubts, takeovers, context = review(config)
    if faults := tuple(problem for problem in mistakes if problem.place.endswith(".data")):
        raise ConfigError(str(config.path), faults)
    config = replace(config, warnings=(*config.warnings, *mistakes, *doubts, *takeovers))
    if mistakes or doubts:
        return config, "; but the trial of the cloud has FAILED"
    return config, f"; the cloud's API works {context}"
