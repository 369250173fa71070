"""What agnhost decides and says, without sockets, clocks and files."""
