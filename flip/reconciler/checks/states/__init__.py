"""The rules of health checks, as pure state machines: no clock, no I/O and no logging.

Each kind of check has one machine: `probe`, `tcp`, `role` and `link`. Its state is immutable.
`step` takes a result and returns the next state, and `effect` tells what a state means for this
node's eligibility. `common` has what all four share, and `kinds` chooses the machine for a check.

`history` decides which probes reach a machine, and `routine` which failures draw a warning.
Thresholds such as `fall` and `rise` are settings of the check.
"""
