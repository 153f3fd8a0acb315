"""What is left to do until all is as it is wanted, one revision at a time."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from flip.agreement.attendance import Attendance
from flip.agreement.revision import Revision
from flip.agreement.successors import with_member, with_new_seal, with_shares, without

Step = Callable[[], Revision]  # takes long where there is much data


def next_step(now: Revision, document: bytes, attendance: Attendance) -> Step | None:
    """What brings the members nearer to what is wanted; None: nothing that this node should do.

    :param document: the bytes of `now`.
    """
    for id, disk in attendance.applicants().items():
        if id in now.wanted and now.members.get(id) != disk:
            return partial(with_member, now, document, id, disk)
    if next(filter(attendance.present, now.members), None) != attendance.me:
        return None  # one is enough for what all see
    if (now.newcomers or not now.sealing) and attendance.all_follow(now.wanted):
        return partial(with_shares if now.newcomers else with_new_seal, now, document)
    if not _succeeded(now, attendance):
        return None
    empty = next(filter(attendance.empty, now.leaving), None)
    return None if empty is None else partial(without, now, document, empty)


def _succeeded(now: Revision, attendance: Attendance) -> bool:
    """Whether most of those that are wanted have come in, and go by this.

    Before that nobody leaves: of a file with wrong names one server would be left to decide.
    """
    away = {*attendance.behind(now.wanted), *(now.wanted.keys() - now.members.keys())}
    return 2 * len(away) < len(now.wanted)
