"""Small helpers, and the catalogs of alarms and events. Every layer may import them."""
