"""Moves one of the two DNS pods to a node that has started later."""
