"""Chooses the connections that ``diagnose`` imagines, follows them, and explains failures."""
