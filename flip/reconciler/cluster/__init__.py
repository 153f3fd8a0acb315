"""This node's view of its peers: their presence, their eligibility and their claims."""
