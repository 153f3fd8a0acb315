"""Process-level support for a node: log output, signals, pidfiles and scheduling priority."""
