"""Test support for the pod networks."""
