"""The ways in which a simulated administrator changes the configuration."""

import enum


class Method(enum.Enum):
    """A method of applying a configuration change."""

    APPLY = "flip apply on one node"
    FORCE = "flip apply --force on one node"
    RELOAD = "deploy the file everywhere, and reload every node"
    RESTART = "deploy the file everywhere, and restart every node"
    DROP_KEY = "flip key --drop"
