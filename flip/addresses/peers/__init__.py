"""The checks that nodes make of each other's VIPs: peer probes and owner proofs (R12)."""
