"""What Calico runs on a node; ``assembly.py`` puts it together."""
