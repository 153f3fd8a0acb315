"""The structure of the status document, and the pure judgement of a cluster's health."""
