"""Sends one report with the daemon's reactor, and prints what happened as JSON.

The argument has the fields of `Alert`. SIGUSR1 cancels the attempts. The name "localhost" has both
loopback addresses, and the lookup of any other name hangs after it has sent that signal.
"""

import json
import os
import signal
import socket
import sys
from pathlib import Path
from threading import Event

from flip.process.reactor import daemon_reactor


def getaddrinfo(name, port, type):
    if name != "localhost":
        os.kill(os.getpid(), signal.SIGUSR1)
        Event().wait()
    return [(socket.AF_INET6, ("::1", 0, 0, 0)), (socket.AF_INET, ("127.0.0.1", 0))]


async def main(reactor):
    from twisted.internet.tcp import Client

    from flip.config.sections.secret_files import secret_url
    from flip.config.values import Alert
    from flip.monitoring.alerts.destinations.addresses import AddressBook
    from flip.monitoring.alerts.destinations.configured import destinations_of
    from flip.monitoring.alerts.report import Report
    from flip.process.programs.runner import HookRunner
    from flip.reconciler.checks.resolver import ThreadedResolver
    from tests.support.configuration import config
    from tests.support.waiting import wait_in_reactor

    def is_disconnected():
        sockets = reactor.getReaders() + reactor.getWriters()
        return not any(isinstance(reader, Client) for reader in sockets)

    signal.signal(signal.SIGUSR1, lambda *_: reactor.callFromThread(lambda: sent.cancel()))
    reactor.installNameResolver(ThreadedResolver(reactor, getaddrinfo))
    fields = json.loads(sys.argv[1])
    urls = {name: secret_url(fields[name], Path()) for name in fields.keys() & {"webhook", "proxy"}}
    settings = config(alert=Alert(**fields | urls))
    (destination,) = destinations_of(
        settings, reactor, HookRunner(reactor, {}), os.environ, AddressBook(reactor)
    )
    report = Report(
        node="me",
        time=0,
        incident="flip-1",
        severity="ok",
        served="yes",
        subject="Köln",
        body=".\nend",
    )
    loaded = set(sys.modules)
    sent = destination.send(report)
    reason = await sent.addErrback(lambda failure: failure.value.details)
    await wait_in_reactor(reactor, is_disconnected, "the connection ends")
    imported = sorted(set(sys.modules) - loaded)
    print(json.dumps({"reason": reason, "imported": imported, "pool": bool(reactor.threadpool)}))


if __name__ == "__main__":
    daemon_reactor()
    from twisted.internet.task import react

    react(main)
