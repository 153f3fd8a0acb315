"""``python -m flip.failed_start STATE_DIR ID STATUS``: releases what a failed restart has left.

The previous run kept its resources for a successor that could not start, and the peers are about to
take them over. The state database records how to release each of them, so the configuration is not
needed: a node without systems and peers starts on that database, and stops again.
"""

from __future__ import annotations

import os
import random
import secrets
import sys
import time
from dataclasses import replace
from pathlib import Path
from typing import Any

from twisted.logger import globalLogBeginner, textFileLogObserver

from flip.process import reexec
from flip.process.reactor import daemon_reactor


def release(reactor: Any, state_dir: Path, id: str) -> None:
    """Run the reactor until every recorded resource is released, or has used up its time."""
    from flip.checks.probes import Probes
    from flip.config.loading import OWNERS_ONLY, from_document
    from flip.config.parsing.document import Document
    from flip.journal.disk import StateDirectory
    from flip.journal.journal import Journal
    from flip.kernel.linux import LinuxKernel
    from flip.node import Node
    from flip.programs.runner import HookRunner
    from flip.programs.running_hooks import RunningHooks

    settings = {
        "key": secrets.token_hex(32),
        "state_dir": "/unused",
        "control": "/unused",
        "servers": {id: {"ip": "127.0.0.1", "port": 1}},
        "cluster": {"system": {}},
    }
    config = from_document("/unused", Document(settings, (), OWNERS_ONLY), id)
    config = replace(config, state_dir=state_dir, servers={id: replace(config.me, port=0)})
    runner = HookRunner(reactor, os.environ, running_hooks=RunningHooks(state_dir / "hooks"))
    node = Node(
        config,
        reactor,
        random.SystemRandom(),
        keys=(secrets.token_bytes(32),),
        wall=time.time,
        journal=Journal(StateDirectory(state_dir), now=time.time),
        runner=runner,
        hooks={},
        failed=lambda: None,
        kernel=lambda: LinuxKernel(reactor),
        prober=Probes(config, reactor, runner, {}),
    )
    node.startService()
    reactor.addSystemEventTrigger("before", "shutdown", node.stopService)
    reactor.callLater(0, reactor.stop)
    reactor.callLater(0, reexec.accept_signals)  # hooks would inherit the blocked ones
    reactor.run()


if __name__ == "__main__":
    state_dir, id, status = sys.argv[1:]
    print("the restart has failed; releasing the resources", file=sys.stderr, flush=True)
    globalLogBeginner.beginLoggingTo([textFileLogObserver(sys.stderr)], redirectStandardIO=False)
    release(daemon_reactor(), Path(state_dir), id)
    sys.exit(int(status))
