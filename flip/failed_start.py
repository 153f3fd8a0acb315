"""``python -m flip.failed_start STATE_DIR ID STATUS``: releases what a failed restart has left.

The previous run kept its resources for a successor that could not start, and the peers are about to
take them over. The state database records how to release each of them, so the configuration is not
needed: a node without systems and peers starts on that database, and stops again.

STATUS is the exit status of the failed run, with which this program exits too.
"""

from __future__ import annotations

import os
import random
import secrets
import sys
import time
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from twisted.internet.defer import maybeDeferred
from twisted.logger import globalLogBeginner, textFileLogObserver

from flip.errors import CannotListen
from flip.process import reexec
from flip.process.reactor import daemon_reactor

# Lazy, so that an error in a broken installation reaches the handler at the end.
lazy from flip.cloud.environment import WithheldCredentials
lazy from flip.cluster.consensus.active_config import ActiveConfig
lazy from flip.cluster.consensus.host import LocalHost
lazy from flip.cluster.journal.disk import StateDirectory
lazy from flip.config.loading import from_document
lazy from flip.config.parsing.document import Document
lazy from flip.node import host_parts
lazy from flip.node.environment import NodeEnvironment
lazy from flip.node.node import Node
lazy from flip.process.programs.runner import HookRunner
lazy from flip.process.programs.running_hooks import RunningHooks
lazy from flip.reconciler.checks.probes import Probes

NOT_RELEASED = (
    "The resources may still be active on this host. Stop them by hand, or repair the installation"
    " and start flip."
)


def release(reactor: Any, state_dir: Path, id: str) -> None:
    """Run the reactor until every recorded resource is released, or has used up its time."""
    node = _node(reactor, state_dir, id)
    node.startService()
    reactor.addSystemEventTrigger("before", "shutdown", node.stopService)
    # Stopping the node releases the resources, and the reactor waits for that.
    reactor.callLater(0, reactor.stop)
    # The restart has blocked some signals, which hooks must not inherit. `stop` only sets a flag,
    # so this call still runs before the shutdown begins.
    reactor.callLater(0, reexec.accept_signals)
    reactor.run()


def try_release(reactor: Any, id: str) -> None:
    """Start the node of `release` with nothing to release. The process must exit afterwards.

    `flip.startup_check` calls this before a restart, while the running node can still refuse it. A
    defect that keeps every node from starting would defeat the restart and this program alike.
    The lack of a temporary directory or a loopback address is no such defect.
    """
    with suppress(OSError, CannotListen), TemporaryDirectory() as directory:
        _node(reactor, Path(directory), id).startService()


def _node(reactor: Any, state_dir: Path, id: str) -> Node:
    """Build a node without systems and peers on an existing state directory."""
    # The least that passes validation. The real state directory and port 0 (any free port) are set
    # afterwards, because validation could reject them.
    settings = {
        "key": secrets.token_hex(32),
        "state_dir": "/unused",
        "control": "/unused",
        "servers": {id: {"ip": "127.0.0.1", "port": 1}},
        "cluster": {"system": {}},
    }
    config = from_document("/unused", Document(settings, ()), id)
    config = replace(config, state_dir=state_dir, servers={id: replace(config.me, port=0)})
    runner = HookRunner(reactor, os.environ, running_hooks=RunningHooks(state_dir / "hooks"))
    # Nothing else runs in this process, so the node may block on the disk.
    environment = NodeEnvironment(
        reactor=reactor,
        rng=random.SystemRandom(),
        wall=time.time,
        disk=StateDirectory(state_dir),
        sync=maybeDeferred,
        in_thread=maybeDeferred,
        host=LocalHost(str(config.path)),
        runner=runner,
        kernel=partial(host_parts.make_kernel, reactor),
        guard=partial(host_parts.make_guard, reactor, runner),
        prober=lambda active: Probes(active.config, reactor, runner, active.hooks),
        echo=partial(host_parts.make_echo, reactor),
        cloud=partial(host_parts.make_cloud_link, reactor, WithheldCredentials(os.environ)),
        failed=lambda: None,
    )
    keys = (secrets.token_bytes(32),)
    return Node(environment, ActiveConfig(config, {}, keys, file={}, shared={}))


if __name__ == "__main__":
    state_dir, id, status = sys.argv[1:]
    print("the restart has failed; releasing the resources", file=sys.stderr, flush=True)
    globalLogBeginner.beginLoggingTo([textFileLogObserver(sys.stderr)], redirectStandardIO=False)
    try:
        release(daemon_reactor(), Path(state_dir), id)
    except Exception as error:  # noqa: BLE001 - the installation is broken in some way
        print(f"the release has failed too: {error!r}. {NOT_RELEASED}", file=sys.__stderr__)
        sys.exit(int(status) or 1)
    sys.exit(int(status))
