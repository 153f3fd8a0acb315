"""Tests of the worker. The modules without the prefix `test_` need `make test-cloud`."""
