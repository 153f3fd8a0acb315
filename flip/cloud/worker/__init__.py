"""The process that keeps a cloud's SDK loaded, and makes the calls that the daemon asks for.

It retries nothing and decides nothing. Besides the SDK and its dependencies, it needs only the
standard library.
"""
