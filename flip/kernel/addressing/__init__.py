"""The mirror of the kernel's addresses, and the requests that change them."""
