"""The logic of the pytest plugin; ``podwire.pytest_plugin`` imports it when a test needs it.

``marker`` reads a test's settings.  ``virtual`` runs a test in virtual time, with its ``fixtures``
and a ``reporter``: once, or many times in ``forks``, for a ``fault_search`` or for the
``regression`` check of a ``replay`` file.

``search_options`` reads the options of long searches, ``long_searches`` collects their summary, and
``spreading`` divides them among the workers of pytest-xdist.
"""
