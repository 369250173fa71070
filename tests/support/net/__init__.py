"""Test support for the network stack, Services and DNS."""
