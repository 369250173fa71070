"""kubectl of the emulated machines: a file for each of its commands in ``verbs``.

``core`` decides and is pure: arguments, tables, descriptions, made objects.  ``session.py`` talks
to the API server over the machine's network.
"""
