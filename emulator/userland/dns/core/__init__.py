"""DNS logic without sockets or clocks; dnspython encodes the messages."""
