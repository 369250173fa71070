"""The flow cache's header rewrites for IPv4."""
