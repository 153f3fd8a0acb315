"""Rules for who acquires and who gives way while the nodes' configurations differ (R7)."""
