"""What nodes tell each other, agree on and remember."""
