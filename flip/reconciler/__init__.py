"""Who holds what: from what the cluster looks like to what this node does about it."""
