"""Tests of flip against the real programs that it is deployed with."""
