"""The arm64 package under emulation, and the oldest glibc, for `make test-arm`."""
