"""``flip setup``: install what a package would, for a flip that was installed with pip.

The command can be repeated. Each unit that it writes begins with a checksum, by which a later run
knows whether an operator has modified the unit.
"""

from __future__ import annotations

import argparse
import os
import re
import stat
import sys
import sysconfig
from hashlib import sha256
from pathlib import Path
from typing import Any

import flip
from flip.base.atomic_files import write_atomically
from flip.base.service_files import ACCOUNT
from flip.base.subprocesses import run_command
from flip.cli.help_text import add_command
from flip.cli.installation.private_files import DIRECTORY_MODE, FILE_MODE
from flip.cli.installation.systemd_programs import COMMAND_TIMEOUT, call
from flip.errors import NoExitStatus, SetupFailed
lazy from flip.units.systemd import Systemd
lazy from flip.units.upgrade import upgrade

ROOT = Path("/")
# Relative to the root directory.
CONFIGURATION = Path("etc/flip")
UNIT_DIRECTORY = Path("etc/systemd/system")
# A unit in `UNIT_DIRECTORY` cannot be masked, which is how an operator turns the handover off.
HANDOVER_DIRECTORY = Path("usr/local/lib/systemd/system")
PACKAGED_UNIT = Path("usr/lib/systemd/system/flip.service")
LINK = Path("usr/local/bin/flip")
FIREWALLD = Path("etc/firewalld")
NEEDRESTART = Path("etc/needrestart/conf.d/flip.conf")

USER = f'u {ACCOUNT} - "flip failover daemon" /var/lib/flip'  # in the format of sysusers.d
UNITS = ("flip.service", "flip@.service")
HANDOVER_UNITS = ("flip-handover.service", "flip-handover@.service")
PLACEHOLDER = "/opt/flip/bin/"  # the directory of the programs in the distributed units
SHARED_PLACEHOLDER = "/opt/flip/share/flip/"  # and that of the manual
STAMP = "# Installed by 'flip setup'; change it with 'systemctl edit'. Checksum: "
HOMES = ("/home", "/root")  # hidden from the service by its sandbox
REMEDY = "Install flip in a virtual environment such as /opt/flip, with umask 022."
# Scripts for a new interpreter. `LOAD` imports what a start imports, which also writes Twisted's
# plugin cache (dropin.cache). The other two include it.
LOAD = """
from twisted.scripts.twistd import ServerOptions
ServerOptions().parseOptions(["--nodaemon", "flip"])
from flip.process.reactor import daemon_reactor
daemon_reactor()
import flip.node.daemon
"""
WRITE_CACHES = f"""{LOAD}
import compileall, contextlib, os, twisted.plugins
compileall.compile_dir(flip.__path__[0], quiet=2)
for directory in twisted.plugins.__path__:
    with contextlib.suppress(OSError):
        os.chmod(os.path.join(directory, "dropin.cache"), 0o644)
"""
LOAD_AS_USER = f"""
import os, pwd, sys
user = pwd.getpwnam(sys.argv[1])
os.initgroups(user.pw_name, user.pw_gid)
os.setgid(user.pw_gid)
os.setuid(user.pw_uid)
{LOAD}"""


def add(subparsers: Any) -> None:
    parser = add_command(
        subparsers,
        "setup",
        help="install the system service after 'pip install'",
        description=f"Create the user {ACCOUNT}, /{CONFIGURATION}, the systemd units and the link"
        f" /{LINK}, a rule for needrestart, and a service for firewalld if that is installed. Run"
        " it as root after each installation or upgrade with pip; the packages do not need it. It"
        " starts no node, and does not replace files that were modified.",
        notes=["exit status: 0 everything is in place; 1 otherwise"],
        examples=["/opt/flip/bin/flip setup"],
    )
    parser.add_argument(
        "--force", action="store_true", help="replace modified files, and keep them as FILE.old"
    )
    parser.add_argument(
        "--root", type=Path, default=ROOT, metavar="DIR", help="install below this directory"
    )
    parser.set_defaults(run=run)


def run(args: argparse.Namespace) -> int:
    if os.geteuid() != 0:
        raise SetupFailed("Only root can install a system service; use sudo.")
    if not args.root.is_dir():
        raise SetupFailed(f"--root {args.root} is not a directory; create it first.")
    umask = os.umask(0o022)
    try:
        _install(args.root.resolve(), force=args.force)
    except OSError as error:
        raise SetupFailed(f"{error}. Correct this, and run 'flip setup' again.") from error
    finally:
        os.umask(umask)
    configured = (args.root / CONFIGURATION / "flip.json").exists()
    print(f"flip is set up.{'' if configured else ' To create a cluster, run: flip init --help'}")
    return 0


def _install(root: Path, *, force: bool) -> None:
    """Install the account, the configuration directory, the units and the link below `root`."""
    if (root / PACKAGED_UNIT).exists():
        raise SetupFailed(
            f"{root / PACKAGED_UNIT} shows that a package provides the service. Use that"
            " installation, which needs no setup, or remove the package."
        )
    command = Path(sysconfig.get_path("scripts"), "flip")
    if root == ROOT:  # the service will run on this host, which is not known with --root
        check_usable(command)
    paths = [root / UNIT_DIRECTORY / name for name in UNITS]
    paths += [root / HANDOVER_DIRECTORY / name for name in HANDOVER_UNITS]
    units = {path: _unit(path.name, command.parent) for path in paths}
    link = root / LINK
    needs_link = link.resolve() != command.resolve()
    # The files in the way that this command has not written, or that were modified since.
    foreign = [path for path in units if os.path.lexists(path) and not _is_unmodified(path)]
    if needs_link and os.path.lexists(link):
        foreign.append(link)
    _set_aside(foreign, force=force)
    group = _create_account(root)
    _share_configuration(root / CONFIGURATION, group)
    for path, text in units.items():
        _write_file(path, text)
    _define_firewalld_service(root / FIREWALLD)
    _exempt_from_needrestart(root / NEEDRESTART)
    if needs_link:
        link.parent.mkdir(parents=True, exist_ok=True)
        link.symlink_to(command)
        print(f"Linked {link} to {command}.")
    if root == ROOT:
        _activate()
    if problem := upgrade(root):  # updates what an earlier `flip allow` has installed
        raise SetupFailed(problem)


def _activate() -> None:
    """Prepare this host to start the service: reload systemd, and test the installation."""
    if Path("/run/systemd/system").is_dir():  # systemd is running
        call("systemctl", "daemon-reload")
        _start_handover_units()
    write_caches(Path(sys.executable))
    check_loadable(Path(sys.executable), ACCOUNT)


def _start_handover_units() -> None:
    """Start the handover unit of each running node, which may have started without one."""
    systemd = Systemd(timeout=COMMAND_TIMEOUT)
    nodes = systemd.show(UNITS, "ActiveState", instances=True)
    running = (name for name, unit in nodes.items() if unit.active)
    names = [name.replace("flip", "flip-handover", 1) for name in running]
    for name, unit in systemd.show(names, "LoadState").items():
        if unit["LoadState"] == "loaded":  # it is not masked
            call("systemctl", "start", "--no-block", name)  # the boot may not have finished


def check_usable(command: Path) -> None:
    """Check that the service's user can run the installation that `command` belongs to.

    :raises SetupFailed: it cannot.
    """
    for needed in (command, command.with_name("twistd"), Path(sys.executable), Path(flip.__file__)):
        if not needed.exists():
            raise SetupFailed(f"{needed} does not exist. {REMEDY}")
        for directory in needed.resolve().parents:
            if str(directory) in HOMES or not directory.stat().st_mode & stat.S_IXOTH:
                raise SetupFailed(f"The service cannot access {directory} for {needed}. {REMEDY}")


def write_caches(python: Path) -> None:
    """Write an installation's bytecode and Twisted's plugin cache, unless it is read-only.

    The service may not write them. Every start would then import all of Twisted's plugins, and
    compile whatever the installer has not compiled, while a restarting node answers no probes.

    :raises SetupFailed: the daemon cannot be imported.
    """
    _load(python, WRITE_CACHES, "root")


def check_loadable(python: Path, user: str) -> None:
    """Check that a user can load the daemon and its libraries, as twistd does.

    :raises SetupFailed: it cannot.
    """
    _load(python, LOAD_AS_USER, user)


def _load(python: Path, script: str, user: str) -> None:
    """Run a script in an isolated interpreter, with `user` as its argument."""
    try:
        result = run_command([str(python), "-I", "-", user], input=script, timeout=COMMAND_TIMEOUT)
    except NoExitStatus as error:
        raise SetupFailed(f"{error.details}.") from error
    if result.returncode:
        reason = result.stderr.strip().rpartition("\n")[2]
        raise SetupFailed(f"The user {user} cannot load the daemon ({reason}). {REMEDY}")


def _unit(name: str, programs: Path) -> str:
    """Return the text of a unit for this installation, with a checksum in its first line."""
    for path in (str(programs), sys.executable):
        if not re.fullmatch(r"[\w/.+@-]+", path):
            raise SetupFailed(
                f"{path} has characters that are special in a unit; install elsewhere."
            )
    base = _distributed_files()
    text = (base / "etc" / name).read_text(encoding="utf-8")
    # Outside a virtual environment, the interpreter is not beside the programs.
    text = text.replace(f"{PLACEHOLDER}python3", sys.executable)
    text = text.replace(PLACEHOLDER, f"{programs}/")
    text = text.replace(SHARED_PLACEHOLDER, f"{base}/")
    return _stamp(text) + text


def _distributed_files() -> Path:
    """Return the directory with etc/ and docs/: a source checkout, or the installed data files."""
    checkout = Path(flip.__file__).parent.parent
    return checkout if (checkout / "setup.py").exists() else _shared_files()


def _shared_files() -> Path:
    return Path(sysconfig.get_path("data"), "share/flip")


def _stamp(text: str) -> str:
    """Return the first line of a unit whose remaining text is `text`."""
    return f"{STAMP}{sha256(text.encode()).hexdigest()[:16]}\n"


def _is_unmodified(unit: Path) -> bool:
    """Return whether any version of ``flip setup`` wrote a unit, and nobody has changed it."""
    if unit.is_symlink() or not unit.is_file():  # for example, a masked unit
        return False
    first, newline, rest = unit.read_text(encoding="utf-8", errors="replace").partition("\n")
    return first + newline == _stamp(rest)


def _set_aside(paths: list[Path], *, force: bool) -> None:
    """Rename files that ``flip setup`` does not own, or refuse before anything has changed."""
    if paths and not force:
        raise SetupFailed(
            f"Modified, or not installed by this command: {', '.join(map(str, paths))}. Nothing was"
            " changed. Run 'flip setup --force' to replace each and keep it as FILE.old; keep"
            " changes to a unit in a drop-in ('systemctl edit')."
        )
    backups = {path: path.with_name(f"{path.name}.old") for path in paths}
    for backup in filter(os.path.lexists, backups.values()):
        raise SetupFailed(f"The backup {backup} already exists. Move it away.")
    for path, backup in backups.items():
        path.rename(backup)
        print(f"Moved {path} to {backup}.")


def _create_account(root: Path) -> int:
    """Create the service's user and group unless they exist, and return the group's ID."""
    if _account_id(root, "passwd") is None or _account_id(root, "group") is None:
        (root / "etc").mkdir(exist_ok=True)
        root_option = [] if root == ROOT else [f"--root={root}"]
        call("systemd-sysusers", *root_option, "--inline", USER)
        print(f"Created the user and group {ACCOUNT}.")
    group = _account_id(root, "group")
    if group is None:
        raise SetupFailed(f"{root / 'etc/group'} has no group {ACCOUNT}. Create it there.")
    return group


def _account_id(root: Path, database: str) -> int | None:
    """Return the service's ID in the passwd or group file below `root`."""
    file = root / "etc" / database
    text = file.read_text(errors="replace") if file.exists() else ""
    entry = re.search(rf"^{ACCOUNT}:[^:]*:(\d+):", text, re.MULTILINE)
    return int(entry[1]) if entry else None


def _share_configuration(directory: Path, group: int) -> None:
    """Create the directory, and let the service read it and its files if only root can."""
    directory.mkdir(mode=0o700, exist_ok=True)
    files = dict.fromkeys((directory / "flip.json", directory / "flip.key"), FILE_MODE)
    for path, mode in {directory: DIRECTORY_MODE, **files}.items():
        if not path.exists():
            continue
        file_stat = path.stat()
        belongs_to_root = (file_stat.st_uid, file_stat.st_gid) == (0, 0)
        if belongs_to_root and not file_stat.st_mode & stat.S_IROTH:
            os.chown(path, 0, group)
            path.chmod(mode)
            print(f"Set {path} to root:{ACCOUNT}, mode {mode:04o}.")


def _define_firewalld_service(configuration: Path) -> None:
    """Give firewalld, if it is installed, a service definition unless it has one.

    firewall-cmd saves an administrator's changes in the same file, so it is never replaced.
    """
    definition = configuration / "services/flip.xml"
    if configuration.is_dir() and not os.path.lexists(definition):
        distributed = _distributed_files() / "etc/firewalld/flip.xml"
        _write_file(definition, distributed.read_text(encoding="utf-8"))


def _exempt_from_needrestart(rule: Path) -> None:
    """Install the rule unless there is one, also for a needrestart that is installed later."""
    if not os.path.lexists(rule):
        _write_file(rule, (_distributed_files() / "etc/needrestart/flip.conf").read_text())


def _write_file(path: Path, text: str) -> None:
    if path.exists() and path.read_text(encoding="utf-8") == text:
        return
    path.parent.mkdir(parents=True, exist_ok=True)
    write_atomically(path, text.encode())
    print(f"Installed {path}.")
