"""The pure parts of a comparison on topologies."""
