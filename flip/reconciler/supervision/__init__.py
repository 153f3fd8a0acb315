"""The parts that observe the reconciler, and supervise scripts, guards, fences and voters."""
