"""Benchmarks of the network stack, Services and DNS."""
