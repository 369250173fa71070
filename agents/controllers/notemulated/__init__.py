"""Warns about fields, annotations and objects that are accepted but have no effect."""
