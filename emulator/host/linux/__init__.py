"""Real Linux beside the emulated one: network namespaces, and the programs that run in them."""
