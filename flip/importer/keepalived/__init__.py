"""The meaning of keepalived's directives, and their conversion; `conversion` is the entry point.

The rules are those of keepalived 2.2.
"""
