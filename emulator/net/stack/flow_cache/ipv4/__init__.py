"""The flow cache's keys and header rewrites for IPv4, which work on fixed offsets."""
