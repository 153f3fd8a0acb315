"""Filters that decide from a node's status whether the play may continue."""

from __future__ import annotations

import json
from collections.abc import Callable, Collection, Iterable, Mapping
from typing import Any

Status = Mapping[str, Any]  # the output of `flip status --json`; empty if no node answered

PEER_OFFLINE = {"node-down", "node-stopped"}
NO_SPARE = {"no-standby", "quorum-at-risk", "voters-at-risk"}
# Every alarm counts, including those of later versions, except for these.
CIRCUMSTANCES = PEER_OFFLINE | NO_SPARE | {
    "node-confirmed-down", "node-slow", "node-unreachable", "paused", "release-too-slow",
    "voters-unreachable",
}  # fmt: skip
# These count only if they have appeared since the role began to change a running node.
REGRESSIONS = {
    "address-conflict", "address-unmanaged", "check-failed", "host-setting", "no-healthy-node",
    "not-eligible", "notify-failed", "service-down", "subnet-mismatch", "virtual-mac-conflict",
    "voter-hold-down",
}  # fmt: skip
# Hosts that come later in the play may end these: by starting a node, or by getting the file.
NEEDS_PEERS = {"no-quorum", "node-rejected", "not-ready", "starting", "config-uncommitted"}
NEEDS_ALL_PEERS = {"unserved", "replica-missing"}


def parse(output: str) -> Status:
    """Return the JSON that a command printed; nothing if it failed before that."""
    answer: Status = json.loads(output or "{}")
    return answer


def obstacles(now: Status, before: Status, stage: str, ignored: Collection[str]) -> list[str]:
    """Return why a node is not yet as it should be.

    :param stage: "prepared" before it has the new file, "configured" while other hosts lack that,
        and "final" afterwards.
    """
    if not now:
        return ["the node does not answer; see its journal"]
    known = {(one["code"], one["subject"]) for one in before.get("troubles", ())}
    excused = {*ignored, *CIRCUMSTANCES}
    if stage != "final":
        excused |= _premature(now, before)

    def counts(trouble: Status) -> bool:
        # While the node lacks the new file, that may be the remedy for any alarm that it had.
        must_be_new = stage == "prepared" or trouble["code"] in REGRESSIONS
        is_new = bool(before) and (trouble["code"], trouble["subject"]) not in known
        return is_new or not must_be_new

    moving = [
        f"{name}: a handover is under way" for name, one in now["data"].items() if one["moving"]
    ]
    return _described(filter(counts, now["troubles"]), excused) + moving


def restart_obstacles(now: Status, handover: bool, ignored: Collection[str]) -> list[str]:
    """Return why a node must not be upgraded or restarted now."""
    codes = PEER_OFFLINE | NO_SPARE if handover else PEER_OFFLINE
    troubles = now.get("troubles", ())
    excused = {*ignored, "service-down"}  # a restart makes it no worse
    return _described(
        (one for one in troubles if one["severity"] == "critical" or one["code"] in codes), excused
    )


def can_review(now: Status) -> bool:
    """Return whether `flip diff` can answer; the first revision may need all nodes."""
    if not now.get("in_touch"):
        return False
    return bool(now["config"]["revision"]) or not _has(now, PEER_OFFLINE | {"config-mismatch"})


def differences(review: Status) -> list[str]:
    """Return how a file differs from the node's settings, by the answer of `flip diff`."""
    if review.get("outcome") != "not asked":
        return []
    return [*review["changes"]] or ["a setting is written differently"]


def _premature(now: Status, before: Status) -> set[str]:
    codes = {"config-mismatch"}
    if not before.get("in_touch") and not now["in_touch"]:
        codes |= NEEDS_PEERS | NEEDS_ALL_PEERS
    if _has(now, PEER_OFFLINE):
        codes |= NEEDS_ALL_PEERS
    return codes


def _has(now: Status, codes: Collection[str]) -> bool:
    return any(one["code"] in codes for one in now["troubles"])


def _described(troubles: Iterable[Status], ignored: Collection[str]) -> list[str]:
    return [f"{one['text']} [{one['code']}]" for one in troubles if one["code"] not in ignored]


class FilterModule:
    """The class that Ansible looks for."""

    def filters(self) -> dict[str, Callable[..., object]]:
        """Return the filters by name."""
        functions = (parse, obstacles, restart_obstacles, can_review, differences)
        return {f"flip_{function.__name__}": function for function in functions}
