"""The words by which several tests recognize an outcome that has no code, field or constant.

Each phrase is defined once, so that rewording a message changes one line here and no test.
"""

# The report of a reload
COMMITTED = "committed for all nodes"
LOCAL_ONLY = "this node only"

# Refused changes and commands
ALIVE_FAILING = "its resources fail to start"
BIND_UNREACHABLE = "could not reach this node"
CONFIRMS_ITSELF = "is this node"
DOWN_FAILING = "the release is failing"
MAY_BE_STRANDED = "may stay on"  # followed by a node
SERVER_ADDRESS = "address of the server"  # followed by a node
SERVER_CUT_OFF = "from reaching the server"  # followed by a node
UNSERVABLE = "no node could serve"
WITNESS_NEEDED = "only through its witness"

# Alarms
TOO_OLD = "is too old"  # follows a node

# Events
LEFT = "left: graceful shutdown complete"  # follows a node
VOTED_DOWN = "unreachable from"  # followed by the voters

# Hooks
CANNOT_START = "cannot be started"
ESCALATED = "terminated, then killed"
NO_DEADLINE = "no lease deadline is set"


def too_slow(hook: str) -> str:
    """Return the words that refuse a timeout below a hook's run time, which follows them."""
    return f"the {hook} hook took"


def awaits_leases(refusal):
    """Return whether the text of a refusal says that earlier leases have to end first."""
    return "cannot change yet; try again" in refusal or "still be valid; try again" in refusal
