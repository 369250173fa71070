"""Apache's configuration and answers, without sockets."""
