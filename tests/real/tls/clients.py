"""``clients.py CLIENT [ROOT]``: connect once for each line of input, and print the error as JSON.

A line has a host, a port and variables. Every name leads to the loopback interface. ROOT replaces
the root directory for the host's authorities. Without it, this also runs with 0.5.0.
"""

import json
import os
import socket
import ssl
import sys
import time
from functools import partial
from pathlib import Path
from threading import Thread

import certifi

_getaddrinfo = socket.getaddrinfo


def mail(host, port, tls="tls"):
    from flip.monitoring.alerts.destinations.courier.job import MailJob
    from flip.monitoring.alerts.destinations.courier.smtp import submit

    submit(MailJob(host=host, port=port, tls=tls, hostname="a", sender="a@b", recipient="c@d"))


def chat(host, port, *, has_proxy=False):
    from flip.monitoring.alerts.destinations.courier.job import Notification, ServiceJob
    from flip.monitoring.alerts.destinations.courier.services import notify

    text = Notification(node="a", incident="a", severity="test", title="a", body="a")
    proxy = f"http://127.0.0.1:{port}" if has_proxy else None
    url = f"ntfys://{host}:{port}/flip?mode=private"
    notify(ServiceJob(url=url, proxy=proxy, directory="/", notification=text), [])


def in_reactor(work):
    from twisted.internet import reactor
    from twisted.internet.threads import blockingCallFromThread

    if not reactor.running:
        Thread(target=reactor.run, args=(False,), daemon=True).start()
    blockingCallFromThread(reactor, work, reactor)


def webhook(host, port, *, has_proxy=False):
    from flip.monitoring.alerts.destinations.addresses import AddressBook
    from flip.monitoring.alerts.destinations.webhook import WebhookDestination
    from flip.monitoring.alerts.report import Report

    text = {"node": "a", "incident": "a", "subject": "a", "body": "a"}
    report = Report(time=0.0, severity="test", served="yes", **text)
    urls = f"https://{host}:{port}/", f"http://127.0.0.1:{port}" if has_proxy else None
    in_reactor(lambda clock: WebhookDestination(clock, AddressBook(clock), *urls).send(report))


def check(host, port):
    from flip.config.values import Check
    from flip.reconciler.checks.http import HttpProbe

    ca_file = os.environ.get("CA_FILE")
    settings = Check("http", f"https://{host}:{port}/", 200, 1.0, 30.0, 1, 1, ca_file=ca_file)
    in_reactor(lambda reactor: HttpProbe(reactor, settings).look())


def cloud(api, variables, host, port):
    """Make a read; `variables` have {} for the server's URL."""
    from flip.cloud.worker.messages import Access, CloudRequest
    from flip.cloud.worker.server import CloudServer

    url = f"https://{host}:{port}"
    os.environ.update({name: value.format(url) for name, value in variables.items()})
    access = Access(api, [], 30, "a", "127.0.0.1", None, os.environ["HOME"], None, [], [], [])
    raise RuntimeError(CloudServer(access).answer(CloudRequest(1, "read")).error)


HETZNER = {"HCLOUD_TOKEN": "token", "HCLOUD_ENDPOINT": "{}"}
AWS = {"AWS_EC2_METADATA_DISABLED": "true", "AWS_REGION": "eu-west-1", "AWS_ENDPOINT_URL": "{}"}
AWS_KEY = {"AWS_ACCESS_KEY_ID": "identity", "AWS_SECRET_ACCESS_KEY": "secret"}
AWS_ROLE = {
    "AWS_ROLE_ARN": "arn:aws:iam::123456789012:role/flip",
    "AWS_WEB_IDENTITY_TOKEN_FILE": __file__,
    "AWS_MAX_ATTEMPTS": "1",
}
KEYSTONE = {
    "OS_AUTH_TYPE": "v3applicationcredential",
    "OS_AUTH_URL": "{}/v3",
    "OS_APPLICATION_CREDENTIAL_ID": "identity",
    "OS_APPLICATION_CREDENTIAL_SECRET": "secret",
}
CLIENTS = {
    "mail": mail,
    "starttls": partial(mail, tls="starttls"),
    "chat": chat,
    "chat by proxy": partial(chat, has_proxy=True),
    "webhook": webhook,
    "webhook by proxy": partial(webhook, has_proxy=True),
    "check": check,
    "hetzner": partial(cloud, "hetzner", HETZNER),
    # The certificate is that of the proxy.
    "cloud proxy": partial(
        cloud, "hetzner", HETZNER | {"HCLOUD_ENDPOINT": "https://cloud.test", "https_proxy": "{}"}
    ),
    "ec2": partial(cloud, "aws", AWS | AWS_KEY),
    "sts": partial(cloud, "aws", AWS | AWS_ROLE),
    "keystone": partial(cloud, "openstack", KEYSTONE),
    "neutron": partial(cloud, "openstack", {"OS_AUTH_TYPE": "none", "OS_ENDPOINT": "{}"}),
}


def replace_authorities(root):
    """Have those of the host and of certifi below a directory, and none in Python's OpenSSL."""
    from flip.base import trust

    trust.ROOT = root
    certifi.where = lambda: str(root / "certifi.pem")
    (root / "certifi.pem").touch()
    defaults = ssl.get_default_verify_paths()._replace(openssl_cafile="", openssl_capath="")
    ssl.get_default_verify_paths = lambda: defaults


def main(client, root=None):
    socket.getaddrinfo = lambda _, *rest, **options: _getaddrinfo("127.0.0.1", *rest, **options)
    time.sleep = lambda _: None  # between the attempts of an SDK
    if root is not None:
        replace_authorities(Path(root))
    original = dict(os.environ)
    for line in sys.stdin:
        host, port, variables = json.loads(line)
        os.environ.clear()
        os.environ.update(original | variables)
        error = ""
        try:
            CLIENTS[client](host, port)
        except Exception as failure:  # noqa: BLE001 - the server knows the outcome
            error = repr(failure)
        print(json.dumps(error), flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
