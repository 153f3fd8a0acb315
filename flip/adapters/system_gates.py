"""The released attributes of a `SystemReconciler` that now belong to its `SystemGates`."""

acting = property(
    lambda self: self.gates.acting,
    lambda self, to: setattr(self.gates, "acting", to),
)
has_quorum = property(
    lambda self: self.gates.has_quorum,
    lambda self, to: setattr(self.gates, "has_quorum", to),
)
