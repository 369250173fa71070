"""The live map of a cluster, for the dashboard and for ``trace --svg`` and ``--html``.

The data takes this path from the cluster to a page::

    status, machines,  ──►  poller  ──►  live  ──►  source, feeds  ──►  app/
    objects, outcomes                     │
                                        core/

``poller`` takes the newest values from its four sources, and diagnoses the cluster.  ``live`` runs
one poller while there are viewers, and streams to each of them the frames that the pure ``core``
builds.  ``source`` and ``feeds`` connect the stream to servers.  ``protocol`` is a second stream,
with the messages of the pod network's protocol.  ``trace_files`` writes single pictures to files.

``app/`` has the JavaScript and the styles of the dashboard's Network page.  It is served as one
tree with ``agents/apiserver/dashboard/app``, so a relative import may name a file of either one.
"""
