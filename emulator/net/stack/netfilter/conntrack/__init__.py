"""Connection tracking, address translation on top of it, and the conntrack command."""
