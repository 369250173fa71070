"""Test support for the API server."""
