"""The modules that a command which must start quickly does not import."""

HEAVY = {
    *("cryptography", "jsonschema", "msgspec", "rich", "twisted", "zope.interface"),
    *("dataclasses", "hashlib", "inspect", "tempfile"),
    *("flip.config.loading", "flip.config.settings", "flip.config.values"),
    *("flip.cluster.membership", "flip.simulation", "flip.cluster.wire"),
}
