"""Programs of the host that run in a pod or in the node's network, and their owners."""
