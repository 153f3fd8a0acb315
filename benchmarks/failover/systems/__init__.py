"""The cost of many systems, beside one large system and beside keepalived."""
