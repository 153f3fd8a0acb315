"""Builds the payload of the packages: a Python installation with flip and its libraries."""

from __future__ import annotations

import platform
import re
import shutil
import subprocess
import sys
from collections.abc import Iterable
from pathlib import Path
from tempfile import TemporaryDirectory

from tools.package.layout import PYTHON, SITE
from tools.package.sources import PACKAGING, copy_sources

NEWEST_GLIBC_MINOR = 28  # the wheels may need glibc 2.28, but no later one
# What every host has: the parts of glibc, and libgcc.
HOST_LIBRARY = re.compile(r"ld-linux-|lib(c|dl|gcc_s|m|pthread|rt|util)\.so\.")
UNUSED_STANDARD_MODULES = (
    # Tests, and tools for development and installation.
    *("test", "_test*", "_ctypes_test*", "xx*", "_xx*", "__pycache__", "site-packages"),
    *("config-*", "*.orig", "_sysconfigdata_*conda*", "ensurepip", "venv", "pydoc_data"),
    *("profiling", "_remote_debugging*", "_interp*", "_pyrepl", "idlelib", "turtle*"),
    # These need libraries that the packages lack.
    *("tkinter", "_tkinter*", "curses", "_curses*", "readline*", "dbm"),
    *("_bz2*", "_lzma*", "_uuid*", "_zstd*"),
)
UNUSED_LIBRARY_FILES = (
    *("**/test/", "**/tests/", "**/newsfragments/"),
    *("*.dist-info/RECORD", "*.dist-info/direct_url.json"),  # they name the build directory
    *("apprise/assets/themes", "apprise/i18n", "yaml/*.so"),
)
# Apprise loads all of its plugins for each report, and flip allows only these.
CHATS = {"discord", "google_chat", "ntfy", "pagerduty", "slack", "telegram", "workflows"}
AWS_SERVICES = {"ec2", "signin", "sso", "sso-oidc", "sts"}  # EC2, and the sources of credentials


def copy_python(prefix: Path, payload: Path) -> None:
    """Copy the interpreter, the standard library, and the shared libraries that they load.

    :param prefix: the installation that `interpreter` has made.
    """
    ignore = shutil.ignore_patterns(*UNUSED_STANDARD_MODULES)
    shutil.copytree(prefix / "lib" / PYTHON, payload / "lib" / PYTHON, ignore=ignore)
    (payload / "bin").mkdir()
    shutil.copy(prefix / "bin" / PYTHON, payload / "bin")
    binaries = [payload / "bin" / PYTHON, *payload.rglob("*.so")]
    while missing := _missing_libraries(binaries):
        for name in missing:
            if not (prefix / "lib" / name).exists():
                sys.exit(f"Python needs {name}. Add its package to tools/package/interpreter.py.")
            binaries.append(Path(shutil.copy(prefix / "lib" / name, payload / "lib")))


def _missing_libraries(binaries: list[Path]) -> set[str]:
    """Return the shared libraries that the binaries load, except themselves and the host's."""
    command = ["env", "LC_ALL=C", "readelf", "--dynamic", *map(str, binaries)]
    needed = re.findall(r"Shared library: \[(.*)\]", subprocess.check_output(command, text=True))
    private = {name for name in needed if not HOST_LIBRARY.match(name)}
    return private - {binary.name for binary in binaries}


def install_libraries(site: Path, machine: str) -> None:
    """Install the locked libraries and flip. Their commands and data go to bin/ and share/."""
    pip = [sys.executable, "-m", "pip", "--quiet", "--disable-pip-version-check"]
    pip += ["--no-input", "install", "--no-deps", "--no-compile", "--root-user-action=ignore"]
    # pip would otherwise choose wheels by the C library of the build host.
    tags = [f"manylinux_2_{minor}" for minor in range(NEWEST_GLIBC_MINOR, 16, -1)]
    platforms = [f"--platform={tag}_{machine}" for tag in (*tags, "manylinux2014")]
    locked = ["--require-hashes", "--only-binary=:all:", f"-r{PACKAGING / 'requirements.txt'}"]
    subprocess.check_call([*pip, *locked, *platforms, f"--target={site}"])
    with TemporaryDirectory() as directory:
        sources, installed = Path(directory, "sources"), Path(directory, "installed")
        copy_sources(sources)
        subprocess.check_call([*pip, "--no-build-isolation", f"--target={installed}", sources])
        shutil.copytree(installed, site, dirs_exist_ok=True)


def prune_libraries(site: Path) -> None:
    """Remove what flip never loads."""
    for pattern in UNUSED_LIBRARY_FILES:
        _remove(site.glob(pattern))
    plugins = CHATS | {"__init__", "base"}
    _remove(path for path in site.glob("apprise/plugins/*") if path.stem not in plugins)
    _remove(path for path in site.glob("boto*/data/*/") if path.name not in AWS_SERVICES)


def _remove(paths: Iterable[Path]) -> None:
    for path in sorted(paths, reverse=True):  # a directory follows its contents
        if path.is_dir():
            shutil.rmtree(path)
        else:
            path.unlink()


def strip_binaries(payload: Path, machine: str) -> None:
    """Remove the symbols for debuggers, which are most of the size."""
    strip = "strip" if machine == platform.machine() else f"{machine}-linux-gnu-strip"
    if shutil.which(strip) is None:
        sys.exit(f"{strip} is missing. Install binutils for {machine}.")
    libraries = [*payload.rglob("*.so"), *payload.glob("lib/*.so.*")]
    subprocess.check_call([strip, "--strip-unneeded", payload / "bin" / PYTHON, *libraries])
    for library in libraries:
        library.chmod(0o644)


def compile_modules(payload: Path) -> None:
    """Write bytecode that stays valid if a packager or a copy changes the times of the files."""
    command = [sys.executable, "-m", "compileall", "-q", "-f", "-j0", "-s", str(payload)]
    # Only flip's own is compared with its source, which is slower, so that a patch takes effect.
    for mode, directory in (("unchecked", Path("lib", PYTHON)), ("checked", SITE / "flip")):
        subprocess.check_call([*command, f"--invalidation-mode={mode}-hash", payload / directory])
