"""A cluster's directory: locks, credentials and stored state.

``directory`` creates, locks and removes it, and ``contents`` lists the files that Podwire owns.
``stored`` reads a stopped cluster, and ``retention`` decides what a stop keeps.  ``issuance``
writes the ``credentials`` that the ``authority`` signs.
"""
