"""The longest step of the event loop for each route and command, on real nodes."""
