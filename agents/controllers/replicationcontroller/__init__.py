"""ReplicationControllers, the predecessor of ReplicaSets."""
