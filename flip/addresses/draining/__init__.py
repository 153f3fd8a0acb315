"""Connection draining: TCP connections finish on the old owner after a planned move of a VIP.

docs/internals/design.md describes the mechanism. It changes no placement, claim or lease.
"""
