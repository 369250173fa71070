"""Explains lookups that fail or are slow."""
