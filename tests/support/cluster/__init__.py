"""Test support for whole clusters."""
