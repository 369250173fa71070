"""Benchmarks of clusters on many machines."""
