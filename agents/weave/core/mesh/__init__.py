"""The mesh: connections between peers, gossip over them, and forwarding of frames."""
