"""Print why this system cannot build the packages or the image, or nothing if it can.

The Makefile runs this before anything else, with any Python 3 that the host has.
"""

import platform
import sys

# The locked libraries have wheels for these. `interpreter` and `deb` list them too.
MACHINES = ("x86_64", "amd64", "aarch64", "arm64")

if __name__ == "__main__":
    # The machine's name is that of the kernel, which can have 64 bits on a 32-bit system.
    system = platform.machine().lower() if sys.maxsize > 2**32 else "32-bit"
    if system not in MACHINES:
        print(
            f"This is a {system} system, but the packages and the image need amd64 or arm64. "
            "Install flip with pip instead: see 'Other architectures' in "
            "docs/reference/platforms.md"
        )
