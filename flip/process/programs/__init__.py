"""Hook programs: lookup, execution, output capture and termination."""
