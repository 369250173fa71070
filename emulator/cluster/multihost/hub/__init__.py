"""The hub: a cache and multiplexer between the nodes of one machine and the servers."""
