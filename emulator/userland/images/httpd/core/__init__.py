"""Apache's configuration and responses, without sockets."""
