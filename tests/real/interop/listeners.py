"""Real servers on loopback, with their default logging, for a check that connects to them."""

import os
import shutil
import signal
import socket
import subprocess
import tempfile
from contextlib import suppress
from pathlib import Path

from tests.real.interop.postgres_servers import AS_POSTGRES
from tests.support.launcher import Process
from tests.support.ports import free_ports
from tests.support.required import require
from tests.support.waiting import wait_until

HOST = "127.0.0.1"
PROGRAMS = ("nginx", "haproxy", "postgres", "redis", "dnsmasq", "sshd")
NGINX = """
daemon off;
pid nginx.pid;
events {{}}
http {{
    access_log /dev/stderr;
    client_body_temp_path temp;
    proxy_temp_path temp;
    fastcgi_temp_path temp;
    uwsgi_temp_path temp;
    scgi_temp_path temp;
    server {{ listen {address}; }}
}}
"""
# Like Debian's file, but it logs to standard error.
HAPROXY = """
global
    log stderr format raw local0
    maxconn {maxconn}
defaults
    log global
    mode {mode}
    option {mode}log
    option dontlognull
    timeout connect 5s
    timeout client 50s
    timeout server 50s
listen front
    bind {address}
    server back {backend}
"""


class Listeners:
    """Starts servers by name, and freezes them with all their processes."""

    def __init__(self, case):
        self.root = Path(tempfile.mkdtemp(prefix="flip-listeners-"))
        self.root.chmod(0o755)
        self.ports = {}
        self._processes = {}
        case.addCleanup(self.close)

    def address(self, name):
        return f"{HOST}:{self.ports[name]}"

    def log(self, name):
        return self._processes[name].log.read_text(errors="replace")

    def start(self, program, name=None, **options):
        name = name or program
        (self.ports[name],) = free_ports(HOST, 1)
        directory = self.root / name
        directory.mkdir()
        command = getattr(self, f"_{program}")(directory, self.ports[name], **options)
        self._processes[name] = Process(command, directory / "log", group=True)
        wait_until(lambda: self._accepts(name), lambda: f"{name} listens: {self.log(name)}")

    def freeze(self, name):
        self._signal(name, signal.SIGSTOP)

    def thaw(self, name):
        self._signal(name, signal.SIGCONT)

    def close(self):
        for name, process in self._processes.items():
            self.thaw(name)
            process.send(signal.SIGTERM)  # PostgreSQL frees its shared memory
            with suppress(AssertionError):
                process.wait(1)
            self._signal(name, signal.SIGKILL)
            process.close()
        shutil.rmtree(self.root)

    def _signal(self, name, number):
        with suppress(ProcessLookupError):
            os.killpg(self._processes[name].pid, number)

    def _accepts(self, name):
        with socket.socket() as client:
            return client.connect_ex((HOST, self.ports[name])) == 0

    def _nginx(self, directory, port):
        require("nginx")
        (directory / "nginx.conf").write_text(NGINX.format(address=f"{HOST}:{port}"))
        return ["nginx", "-e", "stderr", "-p", str(directory), "-c", "nginx.conf"]

    def _haproxy(self, directory, port, mode="http", backend="nginx", maxconn=100):
        require("haproxy")
        addresses = {"address": f"{HOST}:{port}", "backend": self.address(backend)}
        settings = HAPROXY.format(mode=mode, maxconn=maxconn, **addresses)
        (directory / "haproxy.cfg").write_text(settings)
        return ["haproxy", "-db", "-f", "haproxy.cfg"]

    def _postgres(self, directory, port):
        require("pg_createcluster", "setpriv")
        programs = max(Path("/usr/lib/postgresql").glob("*/bin"))
        shutil.chown(directory, "postgres")
        initdb = [*AS_POSTGRES, str(programs / "initdb"), "--no-sync", "-D", "data"]
        subprocess.run(initdb, cwd=directory, check=True, capture_output=True)
        options = ["-D", "data", "-k", str(directory), "-h", HOST, "-p", str(port)]
        return [*AS_POSTGRES, str(programs / "postgres"), *options]

    def _redis(self, directory, port, backlog=511):
        require("redis-server")
        listening = ["--bind", HOST, "--port", str(port), "--tcp-backlog", str(backlog)]
        return ["redis-server", *listening, "--save", ""]

    def _dnsmasq(self, directory, port):
        require("dnsmasq")
        alone = ["--conf-file=/dev/null", "--no-resolv", "--no-hosts", "--pid-file="]
        listening = ["--bind-interfaces", f"--listen-address={HOST}", f"--port={port}"]
        return ["dnsmasq", "--keep-in-foreground", "--log-facility=-", *alone, *listening]

    def _sshd(self, directory, port):
        require("sshd", "ssh-keygen")
        Path("/run/sshd").mkdir(exist_ok=True)  # its empty chroot
        key = str(directory / "key")
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key], check=True)
        options = ["-o", f"ListenAddress={HOST}:{port}", "-o", "PidFile=none"]
        return [shutil.which("sshd"), "-D", "-e", "-f", "/dev/null", "-h", key, *options]
