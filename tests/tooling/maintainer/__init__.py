"""Tests of the scripts that the Debian package runs on a host."""
