"""Compares pod networks: the same scenario on each, in virtual time or with processes."""
