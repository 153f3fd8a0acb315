"""An emulated arm64 node beside a native one, for `make test-arm`."""
