"""Redis without I/O: protocol, data types, commands, replication."""
