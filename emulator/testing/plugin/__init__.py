"""The logic of the pytest plugin; ``podwire.pytest_plugin`` imports it when a test needs it.

``marker`` reads a test's settings.  ``virtual`` runs a test in virtual time, with its ``fixtures``
and a ``reporter``: once, from a ``replay`` file, or many times in a ``fault_search``.
"""
