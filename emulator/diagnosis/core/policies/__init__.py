"""Explains what network policies do to a connection."""
