"""keepalived with a tracked script on two LANs, and flip with the import of the same files."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import Any

from benchmarks.failover.flip_program import ROOT, Flip
from benchmarks.failover.partial.network import VIPS
from benchmarks.failover.programs import Program
from benchmarks.failover.vrrp import FIRST_ROUTER, PRIORITIES, Keepalived
from flip.config.parsing.document import parse

CLI = "import sys; from flip.cli import main; sys.exit(main())"
# A common kind of script, which stops keepalived if the service is dead. It has the edit that
# `flip import` asks for. The service never dies here; it only answers slowly, or fails once.
SCRIPT = """#!/bin/sh
sleep 0.3
if [ -e {base}.slow ]; then echo run >> {base}.delayed; sleep 3; fi
if [ -e {base}.glitch ]; then rm -f {base}.glitch; exit 1; fi
if [ -e {base}.dead ]; then
    {{ [ -z "${{FLIP_NODE-}}" ] || exit 1; kill $(cat {base}/keepalived.pid); }}
fi
"""
TRACKED = """vrrp_script service {{
    script "{script}"
    interval 2
    fall 2
    rise 2
    weight -60
}}
"""
INSTANCE = """vrrp_instance {interface} {{
    interface {interface}
    virtual_router_id {router}
    priority {priority}
    advert_int 1
    virtual_ipaddress {{
        {vip}
    }}
    track_script {{
        service
    }}
}}
"""


def node_file(program: Program, node: int, suffix: str) -> Path:
    """Return one of a node's files, such as a flag that its script reads."""
    return program.directory / f"{program.name(node)}{suffix}"


def state_directory(program: Program) -> Path:
    """Return the parent of the nodes' state directories."""
    return program.directory / "state"


class TrackingKeepalived(Keepalived):
    """One instance per LAN; the first node is the master of both, unless only its script fails."""

    def configure(self) -> None:
        super().configure()
        for node in range(len(self.network.nodes)):
            script = node_file(self, node, ".sh")
            script.write_text(SCRIPT.format(base=node_file(self, node, "")))
            script.chmod(0o755)

    def configuration(self, node: int) -> str:
        text = TRACKED.format(script=node_file(self, node, ".sh"))
        for router, (interface, vip) in enumerate(VIPS.items(), FIRST_ROUTER):
            text += INSTANCE.format(
                interface=interface, router=router, priority=PRIORITIES[node], vip=vip
            )
        return text


class ImportedFlip(Flip):
    """Runs what `flip import` makes of keepalived's files; a pair's witness is the client.

    :cvar source: the program that writes those files.
    """

    source: type[Keepalived] = TrackingKeepalived

    def configuration(self) -> dict[str, Any]:
        self.source(self.network, self.addresses, self.directory).configure()
        nodes = range(len(self.network.nodes))
        output = self.directory / "imported"
        arguments = [str(node_file(self, node, ".conf")) for node in nodes]
        arguments += [f"--node={self.name(node)}={self.host(node).address}" for node in nodes]
        arguments.append(f"--directory={output}")
        if len(nodes) == 2:
            arguments.append(f"--witness={self.network.client.address}")
        self.host(0).run(sys.executable, "-c", CLI, "import", *arguments, cwd=ROOT)
        imported, _ = parse((output / "flip.json").read_bytes())
        return {
            **imported,
            "key_file": str(output / "flip.key"),
            "state_dir": str(state_directory(self) / "{id}"),
            "control": str(self.directory / "{id}.sock"),
        }


PROGRAMS = {"flip": ImportedFlip, "keepalived": TrackingKeepalived}
