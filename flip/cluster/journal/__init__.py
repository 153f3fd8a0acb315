"""Persistent node state: the journal and the grant store.

The journal (in the manual, the state database) is an SQLite file with the node's claims and events.
It is read only at startup, and a power failure may lose its last writes. The *grant store* is a
small file that is synced, for lease grants and drains. The run file records whether a run has
crashed. Other packages use all three through `journal.Journal`.
"""
