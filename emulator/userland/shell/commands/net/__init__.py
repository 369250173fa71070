"""Devices, routes, neighbours, sockets and probes."""
