"""Sockets of the host: listeners, control sockets and the peer UID check."""
