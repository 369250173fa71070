"""Lays out the path that ``trace`` prints, and the report of ``diagnose``."""
