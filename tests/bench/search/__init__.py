"""Benchmarks of the fault search."""
