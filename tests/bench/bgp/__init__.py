"""Benchmarks of BGP and BFD."""
