"""Runs a cluster in one process and in virtual time."""
