"""A running cluster, as its user's tools reach it: by its name and its control sockets."""
