"""The container image under Podman: `make test-container`."""
