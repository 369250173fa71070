"""Client-side access to a running cluster, by its name and its control sockets."""
