"""What a node does if its VIPs are on a different network than its gossip."""
