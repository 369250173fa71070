"""Network commands: devices, routes, neighbours, sockets and probes."""
