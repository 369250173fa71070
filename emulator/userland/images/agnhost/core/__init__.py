"""agnhost's logic and output, without sockets, clocks or files."""
