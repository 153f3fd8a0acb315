"""Tests of the Debian package on hosts with a real systemd: `make test-hosts`.

No module here is named ``test_*``, so trial runs these tests only when asked to. `suite` finds
them all.
"""
