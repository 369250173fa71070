"""Reads Kubernetes objects from YAML and JSON, as kubectl does.

``reader`` is the entry point: it yields the objects of a text while it parses, so that a caller can
stop early.  It takes values from a ``cursor``, of which ``json_cursor`` and ``yaml_cursor`` are the
two kinds, and ``lists`` decides what is a list of objects.  ``collector`` gathers all objects of
some files, and ``decoding`` turns bytes into text.  The limits are in ``base/files/yaml_limits``.
``writer`` turns values back into YAML.

No message quotes a value, because it may belong to a Secret.
"""
