"""The pure parts of a node's terminal output."""
