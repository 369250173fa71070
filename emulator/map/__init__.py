"""The live map of a cluster, for the dashboard and for ``trace --svg`` and ``--html``.

``poller`` observes the cluster through ``machines`` and ``objects``, and diagnoses it.  ``live``
runs one poller while there are viewers, and streams the frames that the pure ``core`` builds.
``source`` and ``feeds`` connect the stream to servers; ``trace_files`` writes single pictures.

``app/`` has the JavaScript and the styles of the dashboard's Network page.  It is served as one
tree with ``agents/apiserver/dashboard/app``, so a relative import may name a file of either one.
"""
