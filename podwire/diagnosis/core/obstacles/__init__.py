"""Collects the obstacles between machines, and attributes failures to them."""
