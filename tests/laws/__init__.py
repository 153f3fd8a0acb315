"""Property tests of the laws for changes and restarts; see docs/internals/testing.md."""
