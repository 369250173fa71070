"""The commands, one module for each group; each has a table ``COMMANDS``."""
