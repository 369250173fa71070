"""Real Linux network namespaces, and the real programs that run in them."""
