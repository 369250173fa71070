"""The built-in kinds: a folder for each API group, a file for each kind; see ``table.py``."""
