"""Follows imagined connections through this node; see ``emulator/host/control/walks.py``."""
