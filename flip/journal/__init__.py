"""Persistent node state: the journal (SQLite) and the grant store."""
