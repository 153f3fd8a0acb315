"""SWIM and Lifeguard, for comparison with flip, and the experiment of the Lifeguard paper."""
