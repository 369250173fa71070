"""Benchmarks of whole clusters."""
