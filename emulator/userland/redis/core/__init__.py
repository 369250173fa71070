"""The pure part: protocol, data types, commands, replication."""
