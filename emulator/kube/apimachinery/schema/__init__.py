"""Schemas of custom resources: pruning, defaulting and validation."""
