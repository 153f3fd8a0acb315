"""Replaces keepalived or vippy with flip, or the reverse, while the VIPs keep answering.

The operator runs `flip cutover` on every host. `checklist` first decides whether that is safe.
`procedure` then stops the old daemon and starts the new one, in step with the other hosts
(`peers`). Meanwhile, the *hold* (`hold`) keeps the VIPs and their routes working.
"""
