"""Test support for images and the programs in pods."""
