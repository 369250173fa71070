"""The flow cache: what the slow path decided for one packet, repeated for the next ones."""
