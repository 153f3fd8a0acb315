"""Servers on the loopback interface that stand for a mail relay, and for the chats and pagers.

Each service refuses what exceeds the limits in its documentation.
"""

import json
import os
import re
import ssl
from base64 import b64decode
from contextlib import suppress
from html import unescape
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import StreamRequestHandler, ThreadingTCPServer
from threading import Thread
from unittest import mock

from twisted.trial.unittest import SynchronousTestCase

from tests.unit.control.web.certificates import write_pem

SECRET = "Xq7secret"
ROUTING_KEY = SECRET.ljust(32, "0")
TEAMS = "a.westus.logic.azure.com"
URLS = {
    "hooks.slack.com": f"https://hooks.slack.com/services/T1/B1/{SECRET}",
    TEAMS: f"https://{TEAMS}:443/workflows/a1/triggers/manual/paths/invoke?sig={SECRET}",
    "discord.com": f"https://discord.com/api/webhooks/1/{SECRET}",
    "chat.googleapis.com": f"https://chat.googleapis.com/v1/spaces/A/messages?key=k&token={SECRET}",
    "api.telegram.org": f"tgram://123:{SECRET}/-100",
    "ntfy.sh": f"https://ntfy.sh/{SECRET}",
    "events.pagerduty.com": f"pagerduty://{ROUTING_KEY}@none",
}


class Server(ThreadingTCPServer):
    """Serves in threads until its test ends."""

    daemon_threads = True

    def __init__(self, case, handler, address=("127.0.0.1", 0)):
        super().__init__(address, handler)
        self.port = self.server_address[1]
        self.context_for = case.context_for
        Thread(target=self.serve_forever, args=(0.01,), daemon=True).start()
        case.addCleanup(self.server_close)
        case.addCleanup(self.shutdown)


class Session(StreamRequestHandler):
    disable_nagle_algorithm = True

    def handle(self):
        with suppress(OSError):  # the client has given up, or distrusts the certificate
            self.converse()

    def start_tls(self, host):
        self.request = self.server.context_for(host).wrap_socket(self.request, server_side=True)
        self.setup()

    def finish(self):
        with suppress(OSError):
            super().finish()
        self.request.close()


class Relay(Server):
    """A mail server.

    :ivar answers: replace the usual answer to a verb, "greeting" or "end"; None hangs up.
    :ivar tls: "starttls", "tls" or None.
    """

    def __init__(self, case, tls=None, address=("127.0.0.1", 0), **answers):
        self.tls = tls
        self.answers = answers
        self.name = "relay.test"
        self.commands = []
        self.logins = []
        self.messages = []
        super().__init__(case, RelaySession, address)


class RelaySession(Session):
    def answer(self, step, usual):
        text = self.server.answers.get(step, usual)
        if text is None:
            raise ConnectionAbortedError
        self.wfile.write(f"{text}\r\n".encode())
        return text

    def converse(self):
        relay = self.server
        if relay.tls == "tls":
            self.start_tls(relay.name)
        self.answer("greeting", "220-two\r\n220 lines")
        while line := self.rfile.readline().decode().strip():
            relay.commands.append(line)
            verb = line.split()[0]
            if verb == "EHLO":
                offer = "250-STARTTLS\r\n" if relay.tls == "starttls" else ""
                self.answer(verb, f"250-hello\r\n{offer}250 AUTH PLAIN")
            elif verb == "STARTTLS":
                self.answer(verb, "220 go on")
                self.start_tls(relay.name)
            elif verb == "AUTH":
                relay.logins.append(b64decode(line.split()[2]).decode().split("\0")[1:])
                self.answer(verb, "235 welcome")
            elif verb != "DATA":
                self.answer(verb, "250 ok")
            elif self.answer(verb, "354 go on").startswith("354"):
                relay.messages.append(b"".join(iter(self.rfile.readline, b".\r\n")))
                self.answer("end", "250 queued")


def slack(fields, size):
    (attachment,) = fields["attachments"]
    text = f"{attachment['title']}\n{attachment['text']}"
    return unescape(text) if len(text) <= 40_000 and "<" not in text else None


def teams(fields, size):
    (card,) = fields["attachments"]
    assert card["contentType"] == "application/vnd.microsoft.card.adaptive"
    text = "\n".join(block["text"] for block in card["content"]["body"])
    return re.sub(r"\\(.)", r"\1", text) if size <= 28_000 else None


def discord(fields, size):
    return fields["content"] if 0 < len(fields["content"]) <= 2000 else None


def google_chat(fields, size):
    return fields["text"] if len(fields["text"].encode()) <= 32_000 else None


def telegram(fields, size):
    markup = re.sub(r"<b>([^<>]*)</b>", r"\1", fields["text"])
    is_valid = fields["chat_id"] and not re.search(r"[<>]|&(?!lt;|gt;|amp;|quot;|#\d+;)", markup)
    return unescape(markup) if is_valid and 0 < len(unescape(markup)) <= 4096 else None


def ntfy(fields, size):
    is_valid = re.fullmatch(r"[\w-]{1,64}", fields["topic"])
    fits = len(fields["message"].encode()) <= 4096  # more would become an attachment
    return f"{fields['title']}\n{fields['message']}" if is_valid and fits else None


def pagerduty(fields, size):
    if len(fields["routing_key"]) != 32 or len(fields["dedup_key"]) > 255 or size > 512_000:
        return None
    if fields["event_action"] == "resolve":
        return ""
    event = fields["payload"]
    is_valid = event["source"] and event["severity"] in ("critical", "error", "warning", "info")
    text = f"{event['summary']}\n{event['custom_details']['report']}"
    return text if is_valid and len(event["summary"]) <= 1024 else None


# By host: a function that returns the text that readers see, or None for a refusal; and the status
# and the body of a success.
SERVICES = {
    "hooks.slack.com": (slack, 200, b"ok"),
    TEAMS: (teams, 202, b""),
    "discord.com": (discord, 204, b""),
    "chat.googleapis.com": (google_chat, 200, b"{}"),
    "api.telegram.org": (telegram, 200, b'{"ok": true}'),
    "ntfy.sh": (ntfy, 200, b"{}"),
    "events.pagerduty.com": (pagerduty, 202, b"{}"),
}


class Internet(Server):
    """A proxy that answers for all `SERVICES` itself. A direct request reaches ntfy.

    :ivar status: replaces that of each response.
    :ivar alerts: the keys of PagerDuty's open alerts.
    :ivar pages: the severity of each one that has opened, which is when PagerDuty pages.
    """

    def __init__(self, case, *, tls_name=None):
        self.tls_name = tls_name
        self.status = None
        self.proxy_status = 200
        self.proxy_logins = []
        self.requests = []
        self.texts = []
        self.alerts = set()
        self.pages = []
        super().__init__(case, WebSession)
        self.proxy = f"http://127.0.0.1:{self.port}"

    def note_event(self, fields):
        key = fields["dedup_key"]
        if fields["event_action"] == "resolve":
            self.alerts.discard(key)
        elif key not in self.alerts:
            self.alerts.add(key)
            self.pages.append(fields["payload"]["severity"])


class WebSession(Session, BaseHTTPRequestHandler):
    def converse(self):
        if self.server.tls_name:
            self.start_tls(self.server.tls_name)
        self.handle_one_request()

    def do_CONNECT(self):
        self.server.proxy_logins.append(self.headers["Proxy-Authorization"])
        self.send_response(self.server.proxy_status, SECRET)
        self.end_headers()
        self.start_tls(self.path.partition(":")[0])
        self.handle_one_request()

    def do_POST(self):
        host = self.headers["Host"].partition(":")[0]
        read, status, answer = SERVICES.get(host, SERVICES["ntfy.sh"])
        body = self.rfile.read(int(self.headers["Content-Length"]))
        fields = json.loads(body)
        self.server.requests.append(fields)
        text = read(fields, len(body))
        if self.server.status or text is None:
            status = self.server.status or 400
            answer = json.dumps({"error": SECRET, "description": SECRET}).encode()
        else:
            self.server.texts.append(text)
            if read is pagerduty:
                self.server.note_event(fields)
        self.send_response(status, SECRET)
        for name, value in ("Content-Length", len(answer)), ("Location", "/"), ("Retry-After", 1):
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(answer)

    def log_message(self, *_):
        pass


class ServersCase(SynchronousTestCase):
    """The servers' certificates are from `issuer`, which is the only trusted authority."""

    def setUp(self):
        self.folder = Path(self.mktemp()).absolute()
        self.folder.mkdir()
        self.issuer = write_pem(self.folder / "ca.pem", "Test CA")
        self.enterContext(mock.patch.dict(os.environ, SSL_CERT_FILE=str(self.folder / "ca.pem")))

    def context_for(self, host):
        file = self.folder / f"{host}.pem"
        write_pem(file, host, issuer=self.issuer, host=host)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(file)
        return context
