"""What Weave runs on a node; ``assembly.py`` puts it together."""
