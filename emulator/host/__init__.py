"""The real Linux host: its sockets, namespaces and container images."""
