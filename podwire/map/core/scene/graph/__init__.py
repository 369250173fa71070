"""Draws the graph of ``topology`` in a panel below the machines."""
