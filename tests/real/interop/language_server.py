"""A minimal editor: a client of VS Code's JSON language server, over its standard streams."""

import itertools
import json
import subprocess
import threading

PROGRAM = "vscode-json-languageserver"
TIME_LIMIT = 120  # seconds, after which a server that does not answer is killed
CURSOR = "|"


class LanguageServer:
    """The server can read only files. It must ask for any other URL, which fails the test.

    :param schemas: VS Code's setting `json.schemas`.
    """

    def __init__(self, directory, schemas):
        self._directory = directory
        self._numbers = itertools.count()
        self._process = subprocess.Popen(
            [PROGRAM, "--stdio"], stdin=subprocess.PIPE, stdout=subprocess.PIPE
        )
        self._limit = threading.Timer(TIME_LIMIT, self._process.kill)
        self._limit.daemon = True
        self._limit.start()
        self._request(
            "initialize",
            capabilities={},
            initializationOptions={"handledSchemaProtocols": ["file"]},
        )
        self._notify("initialized")
        self._notify("workspace/didChangeConfiguration", settings={"json": {"schemas": schemas}})

    def close(self):
        self._limit.cancel()
        self._process.kill()
        self._process.communicate()

    def marks(self, texts, name="flip.json"):
        """Return the diagnostics of each text, as the line, the marked text and the message."""
        opened = {self._open(text, name): text.split("\n") for text in texts}
        found = {}
        while not opened.keys() <= found.keys():
            message = self._receive()
            if message["method"] == "textDocument/publishDiagnostics":
                found[message["params"]["uri"]] = message["params"]["diagnostics"]
        return [[_mark(lines, item) for item in found[uri]] for uri, lines in opened.items()]

    def hover(self, text):
        """Return the Markdown that is shown for the `CURSOR` in a line of JSON."""
        return "".join(self._at_cursor("textDocument/hover", text)["contents"])

    def completions(self, text):
        """Return what is offered at the `CURSOR` in a line of JSON."""
        return {item["label"] for item in self._at_cursor("textDocument/completion", text)["items"]}

    def _at_cursor(self, method, text):
        uri = self._open(text.replace(CURSOR, ""), "flip.json")
        position = {"line": 0, "character": text.index(CURSOR)}
        return self._request(method, textDocument={"uri": uri}, position=position)

    def _open(self, text, name):
        uri = (self._directory / str(next(self._numbers)) / name).as_uri()
        document = {"uri": uri, "languageId": "json", "version": 1, "text": text}
        self._notify("textDocument/didOpen", textDocument=document)
        return uri

    def _notify(self, method, **params):
        self._send(method=method, params=params)

    def _request(self, method, **params):
        number = next(self._numbers)
        self._send(id=number, method=method, params=params)
        while True:
            message = self._receive()
            if message.get("id") == number:
                return message["result"]

    def _send(self, **message):
        body = json.dumps({"jsonrpc": "2.0", **message}).encode()
        self._process.stdin.write(b"Content-Length: %d\r\n\r\n%s" % (len(body), body))
        self._process.stdin.flush()

    def _receive(self):
        output = self._process.stdout
        header = output.readline()
        assert header.startswith(b"Content-Length:"), f"{PROGRAM} has exited or timed out"
        output.readline()
        message = json.loads(output.read(int(header.split()[1])))
        assert message.get("method") != "vscode/content", f"wants to fetch {message['params']}"
        return message


def _mark(lines, diagnostic):
    start, end = diagnostic["range"]["start"], diagnostic["range"]["end"]
    last = end["character"] if start["line"] == end["line"] else None
    return start["line"], lines[start["line"]][start["character"] : last], diagnostic["message"]
