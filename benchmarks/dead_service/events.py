"""The things that happen to the service on the owner of the VIP."""

from __future__ import annotations

from typing import NamedTuple


class Event(NamedTuple):
    """A shell script for the owner.

    :ivar service: the unit that serves port 80.
    :ivar settings: further lines for the section [Service] of that unit.
    :ivar is_final: whether the service stays away until it is started by hand.
    :ivar is_everywhere: whether the script runs on both hosts at once.
    :ivar is_forwarded: whether port 80 reaches the service only through DNAT.
    :ivar is_borderline: whether chance decides if three probes fail, or which host notices first.
    """

    script: str
    service: str = "nginx"
    settings: str = ""
    is_final: bool = False
    is_everywhere: bool = False
    is_forwarded: bool = False
    is_borderline: bool = False


def _signal(name: str, service: str = "nginx") -> str:
    """Return a script that signals all of a service's processes, without asking systemd."""
    return f"kill -{name} $(cat /sys/fs/cgroup/system.slice/{service}.service/cgroup.procs) || true"


def _stop_and_start(pause: float) -> str:
    return f"systemctl stop nginx; sleep {pause}; systemctl start nginx"


KILL = _signal("KILL")
RESTART = "systemctl restart nginx"
# A shell that runs nginx, and ends with a given status when it is told to stop.
_WRAPPER = """\
Type=simple
PIDFile=
ExecStop=
ExecStart=
ExecStart=sh -c 'nginx -g "daemon off;" & trap "kill $$!; wait; exit {status}" TERM; wait'
"""
EXITS_143 = _WRAPPER.format(status=143)
EXITS_1 = _WRAPPER.format(status=1)
# A launcher that exits once nginx runs, in a unit whose stop fails.
LAUNCHER = "Type=oneshot\nRemainAfterExit=yes\nPIDFile=\nExecStop=\nExecStop=false"
# nginx reads its file only after systemd has reported the start as successful.
SIMPLE = "Type=simple\nPIDFile=\nExecStartPre=\nExecStart=\nExecStart=nginx -g 'daemon off;'"
ROLL_BACK = f"""\
echo mistake >> /etc/nginx/nginx.conf; {RESTART}; sleep 0.5
sed -i /mistake/d /etc/nginx/nginx.conf; {RESTART}"""
# Connections with an unfinished request, which nginx cannot close to make room.
OVERLOAD = """\
python3 -c '
import socket, time
connections = []
for _ in range(80):
    connections.append(socket.create_connection(("127.0.0.1", 80)))
    connections[-1].send(b"G")
    time.sleep(0.001)
time.sleep(0.8)
' 2> /dev/null || true"""

OUTAGES = {
    "SIGKILL": Event(KILL, is_final=True),
    "systemctl stop": Event("systemctl stop nginx", is_final=True),
    "SIGSTOP": Event(_signal("STOP"), is_final=True),
}
# Those that can move the VIP come last, so that their late alerts do not count for the others.
HARM = {
    "nginx reload": Event("systemctl reload nginx"),
    "HAProxy reload": Event("systemctl reload haproxy", "haproxy"),
    "SIGKILL of HAProxy": Event(_signal("KILL", "haproxy"), "haproxy"),
    "SIGKILL, Restart=always": Event(KILL, settings="Restart=always"),
    "restart": Event(RESTART),
    "restart taking 0.4 s": Event(RESTART, settings="ExecStartPre=sleep 0.4"),
    "stop, 0.3 s, start": Event(_stop_and_start(0.3)),
    "stop, 0.5 s, start": Event(_stop_and_start(0.5)),
    "restart, exit status 143": Event(RESTART, settings=EXITS_143),
    "stop with status 143, 0.5 s, start": Event(_stop_and_start(0.5), settings=EXITS_143),
    "stop with status 1, 0.5 s, start": Event(_stop_and_start(0.5), settings=EXITS_1),
    "failed stop of a launcher, start": Event(_stop_and_start(0.3), settings=LAUNCHER),
    "bad restart, 0.5 s, roll back": Event(ROLL_BACK, settings=SIMPLE),
    "fatal reload, 0.5 s, restart": Event(
        f"systemctl reload nginx || true; sleep 0.5; {RESTART}",
        settings="ExecReload=\nExecReload=kill -KILL $MAINPID",
    ),
    "overload for 0.8 s": Event(OVERLOAD),
    "SIGKILL behind DNAT": Event(KILL, is_final=True, is_forwarded=True),
    "restart taking 2 s": Event(RESTART, settings="ExecStartPre=sleep 2", is_borderline=True),
    "stop, 2 s, start": Event(_stop_and_start(2), is_borderline=True),
    "SIGKILL on both hosts": Event(KILL, is_final=True, is_everywhere=True, is_borderline=True),
}
