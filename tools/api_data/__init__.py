"""Builds the data files of the API server; ``__main__`` has the command."""
