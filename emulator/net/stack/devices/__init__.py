"""The network devices of a namespace, one module per type."""
