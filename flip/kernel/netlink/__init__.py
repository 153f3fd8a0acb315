"""The netlink protocol: message formats, and matching replies to requests."""
