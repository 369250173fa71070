"""The boundary stack: how a node reaches the host, and how the host reaches the node."""
