"""Conversion of keepalived and vippy configurations. Nothing in them is ever executed."""
