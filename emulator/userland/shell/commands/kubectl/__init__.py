"""kubectl for emulated machines; ``verbs`` has a module for each subcommand.

``core`` is pure: arguments, tables, descriptions, generated objects.  ``session.py`` calls the API
server over the machine's network.
"""
