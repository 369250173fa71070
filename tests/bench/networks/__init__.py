"""Benchmarks of the pod networks."""
