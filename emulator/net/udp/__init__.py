"""The link transport of node processes: UDP sockets of the host."""
