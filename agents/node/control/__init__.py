"""The methods of a node's control channel: status, captures, probes and joined programs.

Subcommands, tests and the map call a node through ``NodeClient`` (``emulator/host/control/``), and
this package is the server.  It reports facts about one machine, from which ``emulator/diagnosis``
derives causes.  Start at ``handlers``, which imports most other modules on first use.

The node's state.  ``inspection`` builds the ``NodeState`` from ``kernel_state``, ``daemon_state``,
``dns_state`` and ``member_list``, for each of the IP ``versions``.  These modules add what is
wrong:

- ``mismatches``, ``route_mismatches``: state that a daemon wants, and that is missing or different.
- ``deviations``: state that nothing wants, or that differs from the namespace's baseline.
- ``blocked``: traffic that the node needs and its firewall would drop; for a router, ``transit``.
- ``filtered``: what a namespace's firewall drops for every peer.
- ``anomalies``: connections that the kernel has recently harmed.
- ``obstacles``: failed daemons, impaired links, bad settings and the state of system pods.

Real packets.  ``tracing`` serves ``probes``, ``client_probes`` (DNS and HTTP) and ``full_size``
segments, and ``server_watch`` observes a server during a request.  ``observe`` serves captures.

Imagined packets.  ``walk/`` runs them through the whole packet path, and ``dry_run`` only through
iptables.  ``rule_trials`` repeats a dry run without each recent change of the firewall.

Explanations of a failure.  ``reasons`` and ``proxy_reasons`` query the daemons.  ``history`` reads
what commands have changed, ``drop_log`` remembers lost packets, and ``unanswered`` lists
connections without a reply.

Live data.  ``changes`` and ``traffic`` feed an open map, and ``metrics`` the kubelet's
``/metrics``.

Actions.  ``programs/`` joins programs of the host to a pod or the node, and ``tcp_ends`` resets
connections.
"""
