"""Leaderless IPAM: the ring, consensus on the initial ring, and address ownership."""
