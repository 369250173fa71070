"""Exports lessons as a static site that runs a cluster in the browser."""
