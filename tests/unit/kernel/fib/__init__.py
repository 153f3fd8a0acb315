"""Tests of `flip.kernel.fib`."""
