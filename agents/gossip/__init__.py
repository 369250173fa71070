"""Gossip network: memberlist and serf membership, with pod routes advertised in member tags."""
