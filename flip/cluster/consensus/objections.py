"""Objections: a node's reasons against a change, each with a code for programs to act on."""

from __future__ import annotations

import enum
from collections.abc import Iterable
from itertools import chain, repeat
from typing import Self

from msgspec.structs import replace

from flip.cluster.wire.messages import ConsensusResponse
from flip.config.locations import ValidationIssue


class ObjectionCode(enum.StrEnum):
    """The kind of an objection. The values are part of the protocol."""

    OTHER = "other"
    LEASES_PENDING = "leases-pending"  # it ends by itself, when earlier leases have ended
    UNSAFE = "unsafe"  # an unsafe set-up, which the node would run if the change were forced
    ALERT = "alert"  # the node would serve, but could not deliver some alerts
    VIP_IN_USE = "vip-in-use"  # a host outside the cluster answers for a new VIP


class PendingLease(ValidationIssue):
    """An issue that ends by itself, when earlier leases have ended."""


class Objection(str):
    """The text of an objection. It is a string because the released interfaces pass strings.

    :ivar code: an `ObjectionCode`, or a code of a later version.
    """

    code: str

    def __new__(cls, text: str, code: str = ObjectionCode.OTHER) -> Self:
        objection = super().__new__(cls, text)
        objection.code = code
        return objection

    @classmethod
    def of(cls, issue: ValidationIssue) -> Self:
        """Return the objection that reports an issue."""
        code = (
            ObjectionCode.LEASES_PENDING if isinstance(issue, PendingLease) else ObjectionCode.OTHER
        )
        return cls(str(issue.problem), code)


def with_objections(answer: ConsensusResponse, reasons: Iterable[str]) -> ConsensusResponse:
    """Add objections to this node's response; a plain string gets the code `OTHER`."""
    texts = [*answer.complaints]
    codes = [*answer.complaint_codes]
    for reason in reasons:
        texts.append(str(reason))
        codes.append(reason.code if isinstance(reason, Objection) else ObjectionCode.OTHER)
    return replace(answer, complaints=tuple(texts), complaint_codes=tuple(codes))


def prevents_serving(reason: str) -> bool:
    """Return False for an objection despite which the node can serve, at once or after a wait."""
    harmless = (
        ObjectionCode.LEASES_PENDING,
        ObjectionCode.UNSAFE,
        ObjectionCode.ALERT,
        ObjectionCode.VIP_IN_USE,
    )
    return not (isinstance(reason, Objection) and reason.code in harmless)


def is_vip_in_use(reason: str) -> bool:
    """Return whether an objection concerns a new VIP that a host outside the cluster has."""
    return isinstance(reason, Objection) and reason.code == ObjectionCode.VIP_IN_USE


def objections_in(answer: ConsensusResponse, prefix: str = "") -> list[str]:
    """Return the objections in a response."""
    texts = [prefix + text for text in answer.complaints]
    codes = chain(answer.complaint_codes, repeat(ObjectionCode.OTHER))  # none may hide an objection
    return [*map(Objection, texts, codes, strict=False)]
