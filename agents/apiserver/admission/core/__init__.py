"""Admission logic without I/O."""
