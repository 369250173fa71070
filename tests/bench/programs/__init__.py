"""Benchmarks of images and the programs in pods."""
