"""What ``runtime`` decides without sockets and clocks."""
