"""``flip explain``, and the parts with which it finds and prints text of the manual."""
