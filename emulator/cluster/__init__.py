"""Clusters: the cluster file, addresses, state directory, credentials and supervised processes."""
