"""Has a cloud route each VIP to its owner. Only the process of `flip.cloud.worker` loads an SDK."""
