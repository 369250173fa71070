"""What the gossip network runs on a node; ``assembly.py`` puts it together."""
