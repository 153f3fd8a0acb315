"""The container image under Docker and Podman: `make test-container`."""
