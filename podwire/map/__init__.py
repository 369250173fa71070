"""The live map of a cluster, for the dashboard and for ``trace --svg`` and ``--html``.

The data takes this path from the cluster to a page::

    status, machines,  ──►  poller  ──►  live  ──►  source, feeds  ──►  app/
    objects, outcomes,                    │
    fault_counts                        core/

``poller`` diagnoses the cluster whenever one of its five sources reports a change.  ``live`` runs
one poller while there are viewers, and streams to each of them the frames that the pure ``core``
builds.  ``source`` and ``feeds`` connect the stream to servers.  ``protocol`` is a second stream,
with the messages of the pod network's protocol, and ``packets`` a third, with the decoded packets
of one interface.  ``trace_files`` writes single pictures to files, and ``ui`` is the web server of
``podwire ui``.

``app/`` has the JavaScript and the styles of the dashboard's Network page.  It is served as one
tree with ``agents/apiserver/dashboard/app``, so a relative import may name a file of either one.

``core/scene/`` draws a tree of SVG elements, which the page patches into the DOM.  A ``View`` has
the size of its area: gaps shrink to fit it, and text never does.  A routed cluster is laid out in
tiers, by distance from the nodes.  For a lesson, ``core/symptoms.py`` removes the causes before
anything is drawn, and ``app/model/protocol/symptoms.js`` does the same for protocol events.

``protocol`` subscribes to at most 32 nodes and routers.  For each viewer, a node creates a
``ProtocolReport`` (``agents/pod_network/protocol.py``), which listens to the daemon's messages and
compares its beliefs after each one.  Without a viewer, neither exists.  The page appends both
streams to a bounded history (``app/model/history.js``), and draws every view from a position in it,
so live, paused and saved maps share their code.
"""
