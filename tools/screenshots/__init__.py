"""Takes screenshots of the map from real clusters: ``make screenshots``."""
