"""Test support for BGP and BFD."""
