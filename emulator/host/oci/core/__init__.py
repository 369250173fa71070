"""Parsers for image references, documents and archives, without I/O."""
