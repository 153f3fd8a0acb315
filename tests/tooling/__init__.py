"""Tests of the repository, its builds, its packages, its models and its benchmarks."""
