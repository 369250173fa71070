"""Random faults (``Cluster.chaos``), and the search for the smallest schedule that fails a test."""
