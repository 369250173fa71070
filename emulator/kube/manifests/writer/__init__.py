"""Writes all of Podwire's YAML, so that kubectl and Podwire's readers get the same values back.

``documents`` writes whole documents.  ``inline`` writes a value on one line, and does not import
PyYAML, which would slow down the start of a cluster.

Saved browser sessions have checksums of their output, so the existing styles must not change.
"""
