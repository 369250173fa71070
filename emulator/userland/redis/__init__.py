"""A Redis server and its command line client, over the emulated network."""
