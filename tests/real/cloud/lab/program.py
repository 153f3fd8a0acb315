"""A cloud for which flip has no driver, and the operator's program for it."""

from __future__ import annotations

from collections.abc import Iterable

from tests.real.cloud.lab.gateway import HttpRequest, HttpResponse, Kind, Refusal

TOKEN = "LabProgramToken".ljust(32, "7")
PROGRAM = """\
verb=$1; shift
exec curl --silent --show-error --fail --noproxy '*' --user "flip:$LAB_TOKEN" \\
    --data "$FLIP_NODE_IP $*" "$LAB_URL/$verb"
"""

_STATUSES = {"down": 503, "throttled": 429, "unauthorized": 401, "read-only": 403}
_KINDS: dict[str, Kind] = {"/read": "read", "/rehearse": "rehearse", "/assign": "assign"}


class ProgramApi:
    """An `Api` for `PROGRAM`."""

    cloud = "program"
    translates = False
    secrets: tuple[str, ...] = (TOKEN,)

    def __init__(self, hosts: Iterable[str], vips: Iterable[str]) -> None:
        self._targets: dict[str, str | None] = dict.fromkeys(vips)

    def environment(self, url: str) -> dict[str, str]:
        return {"LAB_URL": url, "LAB_TOKEN": TOKEN}

    def describe(self, request: HttpRequest) -> tuple[Kind, str]:
        return _KINDS[request.path], request.path

    def answer(self, request: HttpRequest) -> HttpResponse:
        host, *vips = request.body.decode().split()
        if request.path == "/assign":
            self.move(vips[0], host)
        here = [vip for vip in vips if self._targets[vip] == host]
        return HttpResponse(200, "\n".join(here).encode(), ())

    def refuse(self, refusal: Refusal) -> HttpResponse:
        return HttpResponse(_STATUSES[refusal], b"", ())

    def targets(self) -> dict[str, str | None]:
        return dict(self._targets)

    def move(self, vip: str, host: str) -> None:
        self._targets[vip] = host
