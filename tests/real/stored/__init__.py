"""What each release stored, as its own nodes wrote it, and the tests that open it."""
