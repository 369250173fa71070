"""The two run modes of ``podwire.Cluster``, behind the interface in ``machines``.

``virtual`` simulates the hosts on the test's event loop.  ``processes`` runs ``podwire up`` through
``subcommands``, and from the second cluster on in a fork of the ``warm`` process.
"""
