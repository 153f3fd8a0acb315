"""The session in which flip starts hooks and the guard."""

import os


def expected_session(pid):
    """Return the session ID that the child `pid` must have.

    It leads its own, unless Python was built without POSIX_SPAWN_SETSID, as conda-forge's is.
    """
    try:
        os.waitpid(os.posix_spawnp("true", ["true"], os.environ, setsid=True), 0)
    except NotImplementedError:
        return os.getsid(0)
    return pid
