"""Utilities that every layer uses: errors, the clock, randomness, files and TLS."""
