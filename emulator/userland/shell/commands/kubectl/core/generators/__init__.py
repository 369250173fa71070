"""Generates the objects of ``create``, ``run`` and ``expose`` from their arguments."""
