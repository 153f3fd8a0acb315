"""The messages that incidents and planned work cause on real nodes."""
