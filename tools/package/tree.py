"""``tree.py MACHINE PREFIX TREE``: fill a directory with the files that both packages have.

PREFIX has the Python for MACHINE. The tree is laid out as on a host, with flip in `HOME`.
"""

from __future__ import annotations

import gzip
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

from flip.config.editor_schema import schema_text
from tools.package import licenses, manuals, payload
from tools.package.layout import HOME, MANUAL, PAYLOAD, PYTHON, SITE, write
from tools.package.sources import PACKAGING, ROOT

COMMANDS = ("flip", "twist", "twistd")
HOOKS = ("ip_up", "ip_down", "_units")
DOCUMENTATION = f"man:flip(1) man:flip.json(5) file:/{MANUAL}/docs/README.md"
COPIES = {
    "etc/firewalld/flip.xml": "usr/lib/firewalld/services/flip.xml",
    "packaging/sysusers.conf": "usr/lib/sysusers.d/flip-ha.conf",
    "etc/needrestart/flip.conf": "etc/needrestart/conf.d/flip-ha.conf",
}


def _link(tree: Path, path: Path, target: Path) -> None:
    """Create a relative link; both paths are relative to the tree."""
    (tree / path).parent.mkdir(parents=True, exist_ok=True)
    (tree / path).symlink_to(target.relative_to(path.parent, walk_up=True))


def _add_commands(tree: Path, scripts: Path) -> None:
    """Install the commands from the scripts that pip has written, and the maintainer's."""
    for name in COMMANDS:
        # Below a deep directory, pip begins a script with three lines for the shell.
        body = (scripts / name).read_text().partition("\nimport ")[2]
        write(tree / HOME / "bin" / name, f"#!/{HOME}/bin/python3 -s\nimport {body}")
        (tree / HOME / "bin" / name).chmod(0o755)
    for name in HOOKS:  # a user's script may run them
        hook = tree / PAYLOAD / SITE / "flip/hooks" / name
        hook.write_text(f"#!/{HOME}/bin/python3 -IS\n" + hook.read_text().partition("\n")[2])
    shutil.rmtree(scripts)
    _link(tree, Path("usr/bin/flip"), HOME / "bin/flip")
    _link(tree, HOME / "bin/python3", HOME / "runtimes/python3")
    ignore = shutil.ignore_patterns("__pycache__")
    shutil.copytree(ROOT / "tools/maintainer", tree / HOME / "maintainer", ignore=ignore)
    _link(tree, HOME / "maintainer/python3", PAYLOAD / "bin" / PYTHON)


def _add_manual_and_units(tree: Path, shared: Path) -> None:
    """Distribute the wheel's data files. etc/ stays in `HOME`, because hosts may omit manuals."""
    examples = HOME / "share/flip/etc"
    (tree / examples).parent.mkdir(parents=True)
    (shared / "flip/etc").move(tree / examples)
    (tree / MANUAL).parent.mkdir(parents=True)
    (shared / "flip").move(tree / MANUAL)
    shutil.rmtree(shared)
    for name in ("etc", "examples"):
        _link(tree, MANUAL / name, examples)
    for unit in (tree / examples).glob("*.service"):
        text = unit.read_text().replace("/opt/flip/bin/", f"/{HOME}/bin/")
        text = re.sub(r"(?m)^Documentation=.*", f"Documentation={DOCUMENTATION}", text)
        unit.write_text(text)
        write(tree / "usr/lib/systemd/system" / unit.name, text)


def _add_generated_files(share: Path) -> None:
    for name, page in {
        "man1/flip.1.gz": manuals.command_page(),
        "man5/flip.json.5.gz": manuals.configuration_page(),
    }.items():
        write(share / "man" / name, gzip.compress(page.encode(), compresslevel=9))
    write(share / "bash-completion/completions/flip", manuals.completion("bash"))
    write(share / "zsh/vendor-completions/_flip", manuals.completion("zsh"))
    write(share / "flip-ha/flip.schema.json", schema_text() + "\n")


def _add_recorded_paths(tree: Path) -> None:
    """Create the paths that running nodes, their state databases and users' scripts have."""
    for name in ("python", "python3.11"):  # a restart executes the name that started the node
        _link(tree, HOME / "bin" / name, HOME / "bin/python3")
    for directory in ("library", *(f"lib/python3.{minor}/site-packages" for minor in (11, 12, 13))):
        for name in HOOKS:
            hook = Path("flip/hooks", name)
            _link(tree, HOME / directory / hook, HOME / "runtimes/library" / hook)
    # The scripts of every version find the libraries of a runtime here.
    _link(tree, PAYLOAD / "lib/python3/dist-packages", PAYLOAD / SITE)


def build(machine: str, prefix: Path, tree: Path) -> None:
    """Create the tree."""
    site = tree / PAYLOAD / SITE
    payload.copy_python(prefix, tree / PAYLOAD)
    payload.install_libraries(site, machine)
    _add_manual_and_units(tree, site / "share")
    notices = [(PACKAGING / "copyright").read_text(), *licenses.paragraphs(prefix, site)]
    write(tree / MANUAL / "copyright", "\n".join(notices))
    write(tree / MANUAL / "LICENSE.Apache-2.0", licenses.apache_license(prefix))
    _add_commands(tree, site / "bin")
    payload.prune_libraries(site)
    payload.strip_binaries(tree / PAYLOAD, machine)
    payload.compile_modules(tree / PAYLOAD)
    _add_generated_files(tree / "usr/share")
    _add_recorded_paths(tree)
    for source, target in COPIES.items():
        write(tree / target, (ROOT / source).read_bytes())
    subprocess.check_call(["chmod", "-R", "u=rwX,go=rX", tree])


if __name__ == "__main__":
    os.umask(0o022)
    try:
        build(sys.argv[1], Path(sys.argv[2]), Path(sys.argv[3]).resolve())
    except subprocess.CalledProcessError:
        sys.exit("The build has failed. See the messages above.")
