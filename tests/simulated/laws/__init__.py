"""Property tests of the laws for changes and restarts; see tests/simulated/README.md."""
