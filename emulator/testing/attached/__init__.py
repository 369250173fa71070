"""``Cluster.attach``: uses a cluster that is already running, and leaves it as it was."""
