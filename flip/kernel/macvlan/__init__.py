"""The macvlan interfaces that carry virtual MAC addresses."""
