"""Optimizations that depend on the internals of CPython."""
