"""Derives causes from the state of a cluster, without I/O; start reading at ``causes``.

Each line imports only those below it:

- ``calls``: the connections that a failing pod opens itself.
- ``probes`` and ``flows``: what to observe.  ``output``: what is printed.
- ``history``: what flaps.
- ``causes``: the entry points ``explain`` and ``diagnose``.  ``diffs``: what a remedy changes.
  ``stuck_pods``: the notes on pods that no finding covers.
- ``changes``: the changes that touch a finding, and the one to blame.
- ``dns``: lookups that fail, and the settings of CoreDNS and its clients.
- ``explainers``: the causes of a failed attempt that need the obstacles of the whole cluster.
- ``servers``: responses from the wrong server.
- ``datapath``: packets that kernels lose.
- ``obstacles``: the survey of all faults between machines.
- ``policies``: what network policies do to a connection.
- ``routing``: failed machines, links and sessions.
- ``services``: Services, pods and HTTP proxies.
- ``journal``: changes, and the search among their undos.  ``reasons``: the daemons' explanations.
- ``views``: lookups in the evidence.
- ``packets``: the recorded steps of a probe.
- ``model``: evidence, attempts and findings.

Decisions see one IP version at a time (``model/families.py``).  They use fields, such as a drop's
``DropOrigin``.  Text is matched only where upstream defines it, as in Events and CoreDNS's log.
"""
