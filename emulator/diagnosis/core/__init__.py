"""Derives causes from the state of a cluster, without I/O.

The inputs are the ``evidence`` and, for a connection that fails, the ``attempt``.  The result is a
``finding``.  Start reading at ``causes``, whose ``explain`` and ``diagnose`` combine these layers.
Each layer imports only those below it:

- ``dns``: lookups that fail, and the settings of CoreDNS and its clients.
- ``explainers``: the causes of a failed attempt that need the obstacles of the whole cluster.
- ``datapath``: packets that the kernels of nodes and pods lose.
- ``servers``: responses from the wrong server, and the objects that have chosen it.
- ``survey``: the list of all faults between machines, each an ``obstacle``.
- ``fabric``: the paths through routers, and the obstacles on them.
- ``policies``: what network policies do to a connection.
- ``routing``: the single kinds of obstacles, such as failed machines, links and sessions.
- ``services``: Services, their pods, Ingresses and Gateways.

``causes`` then adds the daemons' own ``reasons``, turns the problems of pods into effects of their
obstacles (``attribution``), and removes duplicates (``merge``).  If nothing explains an attempt,
``symptoms`` describes it.  ``history`` finds the faults that come and go.

For ``podwire trace``, ``causal_order``, ``exchanges``, ``journey``, ``stages`` and ``path`` turn
recorded steps into the printed path, and ``choices`` and ``suspects`` decide what to probe and read
next.  For ``podwire diagnose``, ``flow_plan`` and ``flow_cover`` choose connections,
``walked_paths`` follows them, ``outcomes`` explains those that fail, and ``report`` prints the
findings.

The printed path leaves out the copies of a frame (``flooding``) and repetitions (``loops``,
``abridging``), and shows the exchange that the cause describes (``explained``).  ``diffs`` shows
what the command of a remedy changes.

Decisions see one IP version at a time; see ``families``.  They use fields, such as a drop's
``DropOrigin`` and a rule's ``RuleOwner``.  Text is matched only where upstream defines it, as in
Events and CoreDNS's log, and in ``earlier_releases``, which derives the fields for older nodes.  A
LoadBalancer Service has the facts of its condition in an annotation;
``kube/client/announcements.py`` parses the message only if that is missing or stale, as under an
earlier release's control plane.

Nodes report only the first relay of a detour; ``routing/detours.py`` joins those into paths for
findings and the map.
"""
