"""Adapts the node-local settings of an inviting node to the host of the invited one."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from ipaddress import ip_address
from typing import Any

from flip.config.identity import is_local
from flip.config.values import Config, Http

# The node-local settings that only `flip invite --local-settings` considers. Every invitation has
# an `id` and the addresses of the `witness`, and `flip join` chooses the `key_file`.
OPTIONAL = (
    "notify", "http", "hook_dir", "log_level", "log_format", "realtime",
    "state_dir", "control", "bind", "watchdog_device",
)  # fmt: skip


class InheritedSettings:
    """The node-local settings for the server `id` at `ip`.

    :ivar settings: what its file gets.
    :ivar notes: what was changed, was left out or needs a look. They quote only IDs and addresses.
    """

    def __init__(self, inviter: Config, file: Mapping[str, Any], id: str, ip: str) -> None:
        """Adapt the settings in `file`, from which `inviter` was built."""
        self.settings = {name: file[name] for name in (*OPTIONAL, "witness") if name in file}
        self.notes: list[str] = []
        self._inviter = inviter
        self._id = id
        self._ip = ip
        self._omit_host_specific()
        if inviter.http is not None:
            self._adapt_http(inviter.http)
        self._note_mentions()

    def omit(self, name: str, reason: str) -> None:
        """Leave a setting out, with a note if it was set."""
        if self.settings.pop(name, None) is not None:
            self.notes.append(f"{name} is left out, because {reason}")

    def _omit_host_specific(self) -> None:
        bind = self._inviter.bind
        if bind is not None and not ip_address(bind).is_unspecified:
            self.omit("bind", "it is an address of this host")
        self.omit("watchdog_device", "it depends on the hardware")
        for name in ("state_dir", "control"):
            if "{id}" not in self.settings.get(name, ""):
                self.omit(name, "a path without {id} belongs to one node")

    def _adapt_http(self, http: Http) -> None:
        current = ip_address(http.host)
        if current == ip_address(self._inviter.me.ip):
            address = ip_address(self._ip)
        elif current.is_unspecified or current.is_loopback:
            address = current
        else:  # such as that of a management network; any guess could expose the API
            address = ip_address("127.0.0.1")
        shares_host = ip_address(self._ip).is_loopback or is_local(self._ip)
        if address != current:
            host = f"[{address}]" if address.version == 6 else address
            listen = f"{host}:{http.port}"
            self.settings["http"] = self.settings["http"] | {"listen": listen}
            self.notes.append(f"http.listen becomes {listen}, because {current} is on this host")
        elif shares_host:
            self.omit("http", "both nodes would listen on one port of this host")

    def _note_mentions(self) -> None:
        """Point out values that name the inviter, since only the operator knows what they mean."""
        for word in (self._inviter.id, self._inviter.me.ip):
            mention = re.compile(rf"(?<![^\W_]){re.escape(word)}(?![^\W_])")
            for name, value in self.settings.items():
                if mention.search(json.dumps(value, ensure_ascii=False)):
                    self.notes.append(f"{name} mentions {word}; check that it suits {self._id}")
