"""The methods of a node's control channel: status, captures, probes and joined programs."""
