"""Generates faults in virtual clusters, and scores what ``trace`` and ``diagnose`` report.

    python -m tests.judge --seeds 0:30
    python -m tests.judge --seeds 0: --faults 20 --family route --network calico

A seed selects a cluster (``shapes``) and one or two changes (``changes``), and gives the same run
alone and in any batch.  Real clients (``clients``) are the ground truth.  A run in which a client
still fails once the cluster is stable is a *fault*.  ``trace`` and ``diagnose`` are scored
separately:

false healthy
    A client fails, but its trace is delivered, or ``diagnose`` has no finding.
false alarm
    Every client works as intended, also minutes later, but a trace fails or ``diagnose`` has a
    finding.  Findings are a true report of a *latent* fault if one of them names the change, unless
    the change is of the family ``benign``, which cannot affect the cluster's traffic.
cause
    The cause of the trace, or of the first finding, names the changed thing and its place.  The
    remedy and the effects do not count.
repair
    The commands of the remedy, run as printed, make the traced client work, or for ``diagnose``
    every client.  The tool is run again for a second change, for each further finding that names
    a change, and after each command that repairs some clients.  Read-only commands and
    ``kubectl edit`` are *no command*.
harm
    After a remedy, a forbidden client connects or a working one fails, or the remedy has deleted a
    rule or route of the healthy cluster.

Intent
    A change states another intent if it only edits *what is offered and to whom*, and the cluster
    does exactly what the edited object says: a Service's port, type, source ranges or traffic
    policy, an Ingress's host or path, or a valid policy for the application's pods.  ``diagnose``
    cannot know that a client still wants the old offer, so it need not report that client;
    ``trace`` is scored as usual.  The exception ends where another part of the cluster depends on
    the old offer: an Ingress on its backend's port, and every pod on cluster DNS.
"""
