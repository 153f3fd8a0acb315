"""Letters for the results of probes and the outcomes of checks."""

from flip.errors import CheckFailed, CheckTimedOut, DeadPort, NoReaction, StandbyAnswer
from flip.reconciler.checks.states.common import CheckOutcome

RESULTS = {
    "p": None,
    "f": CheckFailed("refused"),
    "t": CheckTimedOut("too slow"),
    "d": DeadPort("crashed"),
    "n": NoReaction("no reaction"),
    "s": StandbyAnswer("standby"),
}
LETTERS = {
    CheckOutcome.UNKNOWN: "?",
    CheckOutcome.PASSING: ".",
    CheckOutcome.FAILING: "F",
    CheckOutcome.PRESUMED: "P",
    CheckOutcome.TIMED_OUT: "T",
    CheckOutcome.HUNG: "H",
    CheckOutcome.SILENT: "S",
}


def steps(state, check, results):
    """Return the step for each result; result number N arrives at the time N."""
    found = []
    for now, result in enumerate(results):
        found.append(state.step(check, RESULTS[result], now))
        state = found[-1].state
    return found


def outcomes(steps):
    """Return the letter for the outcome after each step."""
    return "".join(LETTERS[step.state.outcome] for step in steps)
