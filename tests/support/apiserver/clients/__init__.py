"""The everyday calls of the Python clients, and their comparison between two API servers."""
