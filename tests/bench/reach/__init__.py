"""Benchmarks of ``podwire reach``."""
