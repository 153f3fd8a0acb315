"""Tests of the packages in dist/, without installing them: `make test-deb`.

The module is not named ``test_*``, so trial runs it only when asked to.
"""

import json
import os
import platform
import re
import shutil
import socket
import subprocess
import sys
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory

from hamcrest import (
    assert_that,
    contains_string,
    empty,
    equal_to,
    has_item,
    has_items,
    is_not,
    less_than_or_equal_to,
    only_contains,
    starts_with,
)
from twisted.trial.unittest import SynchronousTestCase

from flip.base.version import NEXT, RELEASED
from flip.cli import COMMANDS
from flip.cli.manual.pages import page_names, read_page
from flip.config.editor_schema import schema_text
from flip.config.settings import TOP
from tests.support.checkout import ROOT
from tests.support.launcher import Process, node_command
from tests.support.links import dead_links
from tests.support.ports import free_ports
from tests.support.required import require
from tests.support.shells import InteractiveShell
from tests.support.waiting import wait_until
from tests.unit.monitoring.alerts.destinations.servers import URLS
from tools.package.deb import ARCHITECTURES
from tools.package.sources import copy_sources

HOME = "usr/lib/flip-ha"
MACHINE = platform.machine()
OLDEST_GLIBC = (2, 28)
ENVIRONMENT = {"PATH": "/usr/bin:/bin", "LANG": "C.UTF-8"}  # nothing of the checkout
# The command without the time limit of completion, which a busy machine may exceed.
PATIENT_FLIP = """
import flip.cli.completion.replies
flip.cli.completion.replies.LIMIT = 100
raise SystemExit(flip.cli.main())
"""


def built_package(machine=MACHINE):
    """Return the path of the package that `make deb` built."""
    (package,) = (ROOT / "dist").glob(f"flip-ha_*_{ARCHITECTURES[machine]}.deb")
    return package


def built_rpm():
    """Return the path of the package that `make rpm` built."""
    (package,) = (ROOT / "dist").glob(f"flip-ha-*.{MACHINE}.rpm")
    return package


@cache
def extracted():
    """Return a directory with the package's files and a runtime, which is removed at exit."""
    directory = TemporaryDirectory(prefix="flip-package-")
    subprocess.run(["dpkg-deb", "--extract", built_package(), directory.name], check=True)
    scripts = Path(directory.name, HOME, "maintainer")
    run(scripts / "python3", "-IB", scripts / "runtime.py", "update")
    return directory


def run(*command):
    """Run a program that must succeed, and return all its output."""
    result = subprocess.run(
        command, env=ENVIRONMENT, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT
    )
    assert result.returncode == 0, result.stdout
    return result.stdout


def files_of(package):
    """Return the paths of the files in a Python package, without bytecode and its README."""
    files = (path for path in package.rglob("*") if path.is_file() and path.suffix != ".pyc")
    return {str(path.relative_to(package)) for path in files} - {"README.md"}


class PolicyTests(SynchronousTestCase):
    """Debian's rules."""

    def test_lintian_finds_no_error(self):
        require("lintian")
        run("lintian", "--allow-root", "--fail-on=error", built_package())


class RpmTests(SynchronousTestCase):
    """The package for RHEL. tests.labs.hosts.rpm installs it."""

    def query(self, option):
        require("rpm")
        directory = self.enterContext(TemporaryDirectory())
        return run("rpm", f"--dbpath={directory}", "--query", option, "--package", built_rpm())

    def test_files_are_those_of_the_debian_package(self):
        rpm = {line.split()[0]: line.split()[1] for line in self.query("--dump").splitlines()}
        deb = {}
        for line in run("dpkg-deb", "--contents", built_package()).splitlines():
            mode, _, size, _, _, name, *_ = line.split()
            if mode.startswith("-"):
                deb[name.removeprefix(".")] = size
        only_for_debian = {
            "/etc/needrestart/conf.d/flip-ha.conf",
            "/usr/share/doc/flip-ha/changelog.gz",
            "/usr/share/lintian/overrides/flip-ha",
            "/usr/share/zsh/vendor-completions/_flip",
        }
        assert_that({name for name in deb if rpm.get(name) != deb[name]}, equal_to(only_for_debian))

    def test_package_needs_no_python_and_offers_no_library(self):
        depends = run("dpkg-deb", "--field", built_package(), "Depends", "Recommends")
        assert_that(self.query("--requires") + depends, is_not(contains_string("python")))
        assert_that(self.query("--provides").splitlines(), only_contains(starts_with("flip-ha")))


def assert_has_the_built_pages(directory):
    """Assert that an installed copy of docs/ has what `flip explain` reads in this checkout."""
    for page in page_names():
        assert_that((directory / f"{page}.md").read_text() == read_page(page), page)


class WheelTests(SynchronousTestCase):
    """A wheel from the sources of the package."""

    def test_manual_has_no_dead_link_and_explain_works_without_it(self):
        directory = Path(self.enterContext(TemporaryDirectory()))
        copy_sources(directory / "sources")
        command = [sys.executable, "-m", "pip", "wheel", "--no-deps", "./sources"]
        result = subprocess.run(command, cwd=directory, capture_output=True, text=True)
        assert_that(result.returncode, equal_to(0), result.stderr)
        (wheel,) = directory.glob("*.whl")
        shutil.unpack_archive(wheel, directory, "zip")
        (manual,) = directory.glob("*.data/data/share/flip")
        assert_that(dead_links(manual, manual.rglob("*.md")), empty())
        assert_has_the_built_pages(manual / "docs")
        assert_has_the_built_pages(directory / "flip/docs")
        assert_that(files_of(directory / "flip"), has_items(*files_of(ROOT / "flip")))
        shutil.rmtree(manual)
        program = "import flip.cli; print(flip.__file__); flip.cli.main(['explain', 'node-down'])"
        text = run("env", "-C", directory, sys.executable, "-c", program)
        assert_that(text, starts_with(f"{directory}/flip/__init__.py\nnode-down (alarm)"))


class ContentTests(SynchronousTestCase):
    """The extracted package."""

    def setUp(self):
        self.root = Path(extracted().name)
        self.bin = self.root / HOME / "bin"
        self.python = self.bin / "python3"
        self.site = (self.root / HOME / "runtimes/library").resolve()

    def test_node_serves_without_writing_bytecode_or_a_plugin_cache(self):
        before = {path: path.lstat().st_mtime for path in self.site.rglob("*")}
        directory = Path(self.enterContext(TemporaryDirectory()))
        system = {"type": "failover", "alive": "/bin/true", "down": "/bin/true", "data": ["job"]}
        flip = [self.python, self.bin / "flip"]
        file = directory / "flip.json"
        (port,) = free_ports("127.0.0.1", 1)
        configuration = {
            "id": "only",
            "key": run(*flip, "keygen").strip(),
            "state_dir": "state",
            "control": "control.sock",
            "servers": {"only": {"ip": "127.0.0.1", "port": port, "systems": ["jobs"]}},
            "cluster": {"system": {"jobs": system}},
        }
        file.write_text(json.dumps(configuration))
        command = node_command(file, runner=[self.python, self.bin / "twistd"])
        daemon = Process(command, directory / "log", environ=ENVIRONMENT, inherit=False)
        self.addCleanup(daemon.close)

        def holds():
            assert daemon.running, daemon.log.read_text()
            if not (directory / "control.sock").exists():
                return False
            status = json.loads(run(*flip, "status", "--json", "-c", file))
            return status["systems"]["jobs"]["held"] == ["job"]

        wait_until(holds, "the node holds its resource")
        after = {path: path.lstat().st_mtime for path in self.site.rglob("*")}
        assert_that(after.items() - before.items(), empty())

    def test_package_and_command_have_the_version_that_the_source_states(self):
        package = run("dpkg-deb", "--field", built_package(), "Version")
        assert_that(package, starts_with(f"{NEXT}\n" if RELEASED else f"{NEXT}~dev"))
        printed = run(self.python, "-B", self.bin / "flip", "--version")
        assert_that(printed, starts_with(f"flip {NEXT}\n" if RELEASED else f"flip {NEXT}.dev"))

    def test_every_file_of_the_source_is_installed(self):
        assert_that(files_of(ROOT / "flip") - files_of(self.site / "flip"), empty())

    def test_units_and_scripts_name_only_existing_programs_and_modules(self):
        texts = [path.read_text() for path in self.root.glob("usr/lib/systemd/system/*.service")]
        texts += [(self.root / HOME / "maintainer/configure").read_text()]
        text = "".join(texts)
        modules = re.findall(r"-IBm (flip[\w.]+)", text)
        assert_that(modules, has_items("flip.control.stop_command", "flip.units.upgrade"))
        run(self.python, "-IB", "-c", f"import {', '.join(modules)}")
        programs = re.findall(rf"/({HOME}/bin/\w+)", text)
        assert_that([name for name in programs if not (self.root / name).exists()], empty())

    def test_tls_works_and_no_installer_or_test_suite_is_bundled(self):
        run(self.python, "-IB", "-c", "import flip.control.web.tls")
        names = {path.name for path in self.site.rglob("*/")}
        assert_that(names & {"pip", "setuptools", "test", "tests"}, empty())

    def test_each_chat_and_pager_is_bundled(self):
        code = (
            "import sys\n"
            "from flip.monitoring.alerts.destinations.courier.services import url_problem\n"
            "print(*map(url_problem, sys.argv[1:]))"
        )
        assert_that(run(self.python, "-IB", "-c", code, *URLS.values()).strip(), equal_to(""))

    def test_each_cloud_has_its_sdk(self):
        code = (
            "import boto3, hcloud, openstack\n"
            "session = boto3.Session('id', 'secret', region_name='eu-west-1')\n"
            "for name in 'ec2', 'sts': session.client(name, endpoint_url='http://127.0.0.1:9')\n"
            "import flip.cloud.worker.server"
        )
        run(self.python, "-IB", "-c", code)

    def test_binaries_need_only_glibc_and_libgcc_of_the_oldest_host(self):
        require("readelf")
        payload = self.root / HOME / "payload"
        binaries = [*payload.glob("bin/*"), *payload.rglob("*.so"), *payload.rglob("*.so.*")]
        text = run("readelf", "--dynamic", "--version-info", *binaries)
        versions = {(2, int(minor)) for minor in re.findall(r"Name: GLIBC_2\.(\d+)", text)}
        assert_that(max(versions), less_than_or_equal_to(OLDEST_GLIBC))
        needed = set(re.findall(r"Shared library: \[(.*)\]", text))
        foreign = {name.partition(".")[0] for name in needed - {path.name for path in binaries}}
        glibc = {"libc", "libdl", "libm", "libpthread", "librt", "libutil"}
        loaders = {"ld-linux-x86-64", "ld-linux-aarch64"}
        assert_that(foreign - glibc - loaders, equal_to({"libgcc_s"}))

    def test_openssl_reads_its_configuration_where_only_root_writes(self):
        program = "import ssl; print(ssl.get_default_verify_paths().openssl_capath)"
        assert_that(run(self.python, "-IB", "-c", program), starts_with(f"/{HOME}/"))

    def test_scripts_of_the_last_release_find_the_version_of_a_runtime(self):
        """Its preinst refuses a downgrade otherwise."""
        runtime = self.python.resolve().parents[1]
        assert [*runtime.glob("lib/python3/dist-packages/flip-*.dist-info")]

    def test_runtime_uses_no_file_of_the_hosts_python_or_the_replaceable_payload(self):
        program = (
            "import flip.node.daemon, ssl, sys\n"
            "for one in list(sys.modules.values()): print(getattr(one, '__file__', None) or '')"
        )
        runtime = self.python.resolve().parents[1]
        files = run(self.python, "-IB", "-c", program).split()
        assert_that(files, only_contains(starts_with(f"{runtime}/")))

    def test_bundled_hooks_keep_the_path_that_nodes_have_recorded(self):
        hooks = self.root / HOME / "lib/python3.11/site-packages/flip/hooks"
        program = "from flip.process.programs.hooks import OWN; print(OWN)"
        assert_that(run(self.python, "-IB", "-c", program), equal_to(f"{hooks}\n"))
        bundled = {path.name for path in (ROOT / "flip/hooks").glob("*") if path.is_file()}
        programs = {name for name in bundled if not name.endswith(".py")}
        assert_that({path.name for path in hooks.iterdir() if path.is_file()}, equal_to(programs))

    def test_script_can_run_a_bundled_hook_without_the_hosts_python(self):
        for name in ("ip_up", "ip_down"):
            hook = self.root / HOME / "lib/python3.11/site-packages/flip/hooks" / name
            assert_that(hook.read_text(), starts_with(f"#!/{HOME}/bin/python3 -IS\n"))
            assert os.access(hook, os.X_OK)
            assert hook.samefile(self.root / HOME / "library/flip/hooks" / name)

    def test_copyright_file_covers_every_bundled_library(self):
        text = (self.root / "usr/share/doc/flip-ha/copyright").read_text()
        libraries = [path.name for path in self.site.glob("*.dist-info")]
        missing = [name.partition("-")[0] for name in libraries if name not in text]
        assert_that(missing, equal_to(["flip"]))
        for line in (ROOT / f"packaging/python-{MACHINE}.lock").read_text().splitlines()[1:]:
            name, version, *_ = line.split()
            assert_that(text, contains_string(f"Comment: {name} {version}\n"))
        apache = self.root / "usr/share/doc/flip-ha/LICENSE.Apache-2.0"
        assert_that(apache.read_text(), contains_string("END OF TERMS AND CONDITIONS"))

    def test_handover_units_name_the_installed_environment(self):
        for name in ("flip-handover.service", "flip-handover@.service"):
            text = (self.root / "usr/lib/systemd/system" / name).read_text()
            assert_that(text, contains_string("ExecStop=-/usr/lib/flip-ha/bin/python3 "))
            assert_that(text, is_not(contains_string("/opt/flip")))

    def test_commands_and_units_name_the_installed_environment(self):
        for name in ("flip", "twistd"):
            lines = (self.bin / name).read_text().splitlines()
            assert_that(lines[0], equal_to("#!/usr/lib/flip-ha/bin/python3 -s"))
        for name in ("flip.service", "flip@.service"):
            text = (self.root / "usr/lib/systemd/system" / name).read_text()
            assert_that(text, contains_string("ExecStart=/usr/lib/flip-ha/bin/"))
            assert_that(text, is_not(contains_string("/opt/flip")))
            assert_that(text, contains_string("Documentation=man:flip(1) "))

    def test_manual_has_no_dead_link(self):
        manual = self.root / "usr/share/doc/flip-ha"
        assert_that(dead_links(manual, manual.rglob("*.md")), empty())

    def test_both_copies_of_the_manual_have_the_generated_tables(self):
        assert_has_the_built_pages(self.root / "usr/share/doc/flip-ha/docs")
        assert_has_the_built_pages(self.site / "flip/docs")

    def test_explain_reads_the_runtime_because_hosts_may_exclude_documentation(self):
        program = "from flip.cli.manual.pages import DIRECTORY; print(DIRECTORY.resolve())"
        assert_that(run(self.python, "-IB", "-c", program), starts_with(f"{self.site}/"))
        for name in ("node-down", "ping_timeout", "guides/two-nodes/witness"):
            run(self.python, "-B", self.bin / "flip", "explain", name)

    def test_schema_is_where_the_manual_points_editors(self):
        page = self.root / "usr/share/doc/flip-ha/docs/operations/reconfiguration.md"
        (path,) = re.findall(r'"\$schema": "file:///(.*?)"', page.read_text())
        assert_that((self.root / path).read_text(), equal_to(schema_text() + "\n"))

    def test_manual_pages_have_every_command_and_top_level_setting(self):
        require("man")
        page = run("man", "-l", self.root / "usr/share/man/man1/flip.1.gz")
        commands = " ".join(page.split())
        assert_that([name for name in COMMANDS if f"usage: flip {name}" not in commands], empty())
        settings = run("man", "-l", self.root / "usr/share/man/man5/flip.json.5.gz").split()
        assert_that([one.name for one in TOP if one.name not in settings], empty())


class CompletionTests(SynchronousTestCase):
    """The Tab key in real shells."""

    def press_tab(self, name, script):
        require(name, "setsid")
        root = Path(extracted().name)
        directory = Path(self.enterContext(TemporaryDirectory()))
        command = directory / "flip"
        command.write_text(f"#!{root / HOME}/bin/python3 -B\n{PATIENT_FLIP}")
        command.chmod(0o755)
        odd = 'odd: $(touch ran) `touch ran` "é" *!x \\ it\'s'
        settings = {"servers": {"web1": {}, "u@h:1": {}}, "cluster": {"system": {odd: {}}}}
        (directory / "my.json").write_text(json.dumps(settings))
        os.mkfifo(directory / "fifo")
        silent = self.enterContext(socket.socket(socket.AF_UNIX))
        silent.bind(str(directory / "silent"))
        silent.listen(0)  # the first connection fills the backlog
        environment = ENVIRONMENT | {"PATH": f"{directory}:/usr/bin:/bin", "FLIP_RUNTIME_DIR": ""}
        shell = InteractiveShell(self, name, root / script, directory, environment)
        for keys, word in {
            "sta\t": "status",
            "status --w\t": "--watch",
            "status -c my\t": "my.json",
            "explain split-b\t": "split-brain",
            "drain -c my.json \t": odd,
            "drain -c ~/my.json odd:\\ \t": odd,
            "drain -c my.json 'o\t": odd,
            'drain -c my.json "o\t': odd,
            "drain -c my.json --id=w\t": "--id=web1",
            "invite -c my.json u@h:\t": "u@h:1",
            "invite -c my.json --socket silent w\t": "web1",
            "server remove -c my.json --socket silent w\t": "web1",
            "simulate -c my.json --kill w\t@5": "web1@5",
            "drain -c fifo x\t": "x",
            "drain -c - y\t": "y",
        }.items():
            assert_that(shell.words(f"flip {keys}"), has_item(word), shell.screen)
        assert not (directory / "ran").exists()
        shell.words("flip drain --id missing x\t")
        assert_that(shell.screen, is_not(contains_string("running")))

    def test_bash(self):
        self.press_tab("bash", "usr/share/bash-completion/completions/flip")

    def test_zsh(self):
        self.press_tab("zsh", "usr/share/zsh/vendor-completions/_flip")
