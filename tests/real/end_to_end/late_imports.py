"""Records the modules that a daemon imports. `Installation` makes this file its `sitecustomize`."""

import os
import sys
from contextlib import suppress

RECORD = "imports"  # beside this module; nothing is recorded until that file exists


class Recorder:
    """A finder that finds nothing. Python asks it first for each module that it has not loaded."""

    def find_spec(self, name, path, target=None):
        with suppress(FileNotFoundError):
            record = os.path.join(os.path.dirname(__file__), RECORD)
            descriptor = os.open(record, os.O_WRONLY | os.O_APPEND)
            os.write(descriptor, f"{name}\n".encode())
            os.close(descriptor)


if __name__ == "sitecustomize" and any(word.endswith("/twistd") for word in sys.orig_argv):
    sys.meta_path.insert(0, Recorder())
