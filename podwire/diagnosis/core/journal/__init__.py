"""Reads the journals of objects and machines, and tries what is true without a change."""
