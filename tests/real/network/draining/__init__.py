"""`DrainingKernel` on the real kernel."""
