"""Install flip on hosts with the commands of "Install with pip" in docs/start/install.md.

The hosts have no network, so this machine downloads the libraries into a directory that stands in
for PyPI. Only the first host uses it, to build the wheels that all hosts then install.
"""

import platform
import shutil
import sys
from concurrent.futures import ThreadPoolExecutor

from tests.labs.hosts.machines import output
from tests.support import manual
from tests.support.checkout import ROOT
from tools.package.layout import PYTHON

FETCHED = f"build/package/python-{platform.machine()}"  # by `make python`
BUILD = "/opt/flip/bin/pip wheel -w wheels ."
INSTALL = "/opt/flip/bin/pip install --no-index --find-links wheels flip"
CREATE, _, SETUP = (line.partition("#")[0].strip() for line in manual.PIP_INSTALL.commands())
PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"  # of root's login shell
DESCRIBE = "import platform; print(platform.python_version(), platform.libc_ver()[1])"


def add_python(hosts):
    """Give hosts the Python that flip needs, and the PATH that leads to it."""
    directory = hosts[0].network.shared / "python"
    ignore = shutil.ignore_patterns("downloads")
    shutil.copytree(ROOT / FETCHED, directory / FETCHED, symlinks=True, ignore=ignore)
    _download, *commands = manual.GET_PYTHON.commands()
    for host in hosts:
        host.environment["PATH"] = PATH
        host.run("\n".join(["cd /mnt/python", *commands]))
    shutil.rmtree(directory)


def install(hosts):
    """Install flip from this checkout, and return what ``flip setup`` printed on each host."""
    build_wheels(hosts)
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda host: host.run(f"cd /mnt/checkout; {INSTALL}"), hosts))
        return list(pool.map(lambda host: host.run(SETUP), hosts))


def build_wheels(hosts):
    """Give each host an empty environment, and build this checkout in /mnt/checkout/wheels.

    Without git on the first host, a development version names no commit.
    """
    builder = hosts[0]
    shared = builder.network.shared
    add_python(hosts)
    copy_checkout(shared / "checkout")
    download_libraries(builder, shared / "checkout", shared / "index")
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda host: host.run(CREATE), hosts))
    builder.run(f"cd /mnt/checkout; export PIP_NO_INDEX=1 PIP_FIND_LINKS=/mnt/index; {BUILD}")


def copy_checkout(target):
    """Copy the last commit, and the uncommitted changes."""
    output(
        "git", "-c", "advice.detachedHead=false", "clone", "-q", "--depth=1", ROOT.as_uri(), target
    )
    names = output("git", "-C", ROOT, "ls-files", "--cached", "--others", "--exclude-standard")
    for name in names.splitlines():
        if (ROOT / name).is_file():
            (target / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / name, target / name)


def download_libraries(host, checkout, directory, python=PYTHON):
    """Fill a directory with what a host's Python needs to build and run a checkout or wheel."""
    python_version, libc_version = host.run(f"{python} -c '{DESCRIBE}'").split()
    newest = int(libc_version.split(".")[1])
    tags = ["manylinux2014", *(f"manylinux_2_{minor}" for minor in range(17, newest + 1))]
    output(
        *(sys.executable, "-m", "pip", "download", "--quiet", "--only-binary=:all:"),
        f"--python-version={python_version}",
        *(f"--platform={tag}_{platform.machine()}" for tag in tags),
        f"--dest={directory}",
        "setuptools",
        "wheel",
        checkout,
    )
