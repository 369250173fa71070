"""Authentication: bearer tokens, service account tokens and client certificates."""
