"""Weave: a mesh whose peers learn routes by gossip and allocate addresses without a leader."""
