"""The addition, renewal, repair and removal of this host's addresses and routes."""
