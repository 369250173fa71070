"""DNS without sockets and clocks; dnspython encodes the messages."""
