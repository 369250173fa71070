"""Runs the components of a cluster on simulated hosts, in one process and in virtual time."""
