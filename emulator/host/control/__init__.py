"""The control channel: typed clients of nodes and supervisors, and the transports they use."""
