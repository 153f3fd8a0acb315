"""Packaging of flip.

``package_dir`` makes an editable install a plain path entry: twisted.plugin
looks for plugins only in the directories of sys.path, so the import hook that
setuptools installs otherwise would hide ``twistd flip``.
"""

import sys
from pathlib import Path
from runpy import run_path
from tempfile import TemporaryDirectory

from setuptools import find_packages, setup
from setuptools.command.build_py import build_py

# isort: split
from distutils.command.install_data import install_data  # setuptools provides this module

ROOT = Path(__file__).parent
# A build frontend leaves the sources off the path. These modules need only the standard library.
sys.path.insert(0, str(ROOT))
find_version = run_path(str(ROOT / "flip" / "base" / "version.py"))["find"]
with_tables = run_path(str(ROOT / "flip" / "cli" / "manual" / "pages.py"))["with_tables"]
# The systemd units, examples and manual, for users who install a wheel. Paths must be relative.
# They keep the layout of the sources, and include every file that the manual links to.
PATTERNS = (
    *("etc/**/*", "docs/**/*", "*.md", "LICENSE"),
    *("flip/README.md", "models/*.md", "packaging/README.md", "tests/**/README.md"),
)
FOUND = (file for pattern in PATTERNS for file in ROOT.glob(pattern))
# Ansible compiles the role's filters in place.
SHARED = [file.relative_to(ROOT) for file in FOUND if file.is_file() and file.suffix != ".pyc"]
# A temporary directory, because build/ in the checkout would keep modules that were since removed.
BUILD = TemporaryDirectory(prefix="flip-build-")

# Pinned, so that a new release of a checker cannot fail an unrelated change.
TEST = [
    "PyHamcrest==2.1.0",
    "hcloud==2.28.0",
    "hypothesis==6.187.2",
    "pyOpenSSL==26.5.1",
    "rich==15.0.0",
    "setuptools>=64",  # tests run setup.py; not in a new venv since Python 3.12
]
CHECKERS = [
    "import-linter==2.18",
    "mypy==2.4.1",  # mypy-zope accepts no later one
    "mypy-zope==1.0.19",
    "ruff==0.17.9",
    "types-jsonschema==4.26.0.20270108",
]


def add_tables(page):
    """Replace the placeholders in a copy of a page with the tables that the code declares."""
    text = with_tables(page.read_text(encoding="utf-8"))
    page.unlink()  # the copy of a read-only source is read-only too
    page.write_text(text, encoding="utf-8")


class BuildWithManual(build_py):
    """Also copies the manual's pages into the package, where `flip explain` reads them."""

    def run(self):
        super().run()
        for page in ROOT.glob("docs/**/*.md"):
            target = Path(self.build_lib, "flip", page.relative_to(ROOT))
            self.mkpath(str(target.parent))
            self.copy_file(str(page), str(target), preserve_mode=False)
            add_tables(target)


class InstallWithTables(install_data):
    """Also completes the manual's pages among the data files."""

    def run(self):
        super().run()
        for file in map(Path, self.get_outputs()):
            if file.suffix == ".md":
                add_tables(file)


setup(
    name="flip",
    version=find_version(ROOT),
    description="High-availability failover for virtual IPs and other resources",
    long_description=(ROOT / "README.md").read_text(encoding="utf-8"),
    long_description_content_type="text/markdown",
    author="the flip authors",
    license="MIT",
    classifiers=[
        "Development Status :: 4 - Beta",
        "Framework :: Twisted",
        "Intended Audience :: System Administrators",
        "Operating System :: POSIX",
        "Programming Language :: Python :: 3 :: Only",
        "Topic :: System :: Clustering",
        "Typing :: Typed",
    ],
    python_requires=">=3.15",
    package_dir={"": "."},
    packages=[*find_packages(include=["flip", "flip.*"]), "twisted.plugins"],
    package_data={
        "flip": ["py.typed"],
        "flip.hooks": ["ip_up", "ip_down", "_units"],
        "flip.control.web": ["page/*"],
    },
    data_files=[(str("share/flip" / file.parent), [str(file)]) for file in sorted(SHARED)],
    # Only the latest releases are tested. packaging/requirements.txt locks them for the packages.
    install_requires=[
        "Twisted>=26.10",
        "apprise>=2.5.1,<3",
        "certifi>=2026.10.19",
        "cryptography>=51",
        "jeepney>=0.10",
        "jsonschema>=4.26",
        "msgspec>=0.23",
        "prometheus_client>=0.27",
        "pyOpenSSL>=26.5",
        "requests>=2.34",
        "service-identity>=26.1",
        "urllib3>=2.8",
    ],
    extras_require={
        "aws": ["boto3>=1.45"],
        "hetzner": ["hcloud>=2.28"],
        "openstack": ["openstacksdk>=4.27"],
        "test": TEST,
        "dev": TEST + CHECKERS,
    },
    entry_points={"console_scripts": ["flip = flip.cli:main"]},
    cmdclass={"build_py": BuildWithManual, "install_data": InstallWithTables},
    zip_safe=False,
    options={"build": {"build_base": BUILD.name}},
)
