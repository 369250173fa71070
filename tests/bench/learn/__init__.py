"""Benchmarks of the exported lessons."""
