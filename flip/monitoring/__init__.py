"""Status, events, alarms and notifications of a running node.

The modules outside the folders give access to a node's parts, and watch its systemd units.
docs/internals/design.md has the order of the folders.
"""
