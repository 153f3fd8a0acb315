"""The failover scenario of ``flip demo``, run with real processes, sockets and hooks."""
