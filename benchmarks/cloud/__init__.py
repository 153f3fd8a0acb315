"""Floating IPs in stand-ins for clouds: flip beside keepalived with a notify script."""
