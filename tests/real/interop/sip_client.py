"""Sends a SIP OPTIONS request to the address in its argument.

It prints the reason phrase of a positive response, "refused" if the port is closed, or nothing.
"""

import socket
import sys

REQUEST = """\
OPTIONS sip:{server} SIP/2.0
Via: SIP/2.0/UDP {ip}:{port};branch=z9hG4bK{port}
From: <sip:client@{ip}>;tag=1
To: <sip:{server}>
Call-ID: {port}
CSeq: 1 OPTIONS
Content-Length: 0

""".replace("\n", "\r\n")


def ask(server: str) -> str:
    with socket.socket(type=socket.SOCK_DGRAM) as connection:
        connection.settimeout(1)
        connection.connect((server, 5060))
        ip, port = connection.getsockname()
        try:
            connection.send(REQUEST.format(server=server, ip=ip, port=port).encode())
            return connection.recv(1500).decode().splitlines()[0].removeprefix("SIP/2.0 200 ")
        except ConnectionRefusedError:
            return "refused"
        except OSError:
            return ""


if __name__ == "__main__":
    print(ask(sys.argv[1]))
