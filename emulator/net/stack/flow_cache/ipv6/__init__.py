"""The flow cache's header rewrites for IPv6, imported for the first entry that needs them."""
