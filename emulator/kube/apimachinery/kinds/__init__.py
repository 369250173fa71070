"""The built-in kinds: a package for each API group, a module for each kind; see ``table.py``."""
