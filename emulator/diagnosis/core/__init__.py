"""Derives causes from the state of a cluster; no I/O."""
