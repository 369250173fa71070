"""Decodes packets into trees of layers, for tcpdump, traces, terminals, captures and the map."""
