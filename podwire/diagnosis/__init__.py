"""Probes a cluster as a client would, and explains failures: ``trace`` and ``diagnose``.

The modules here talk to the cluster; ``core`` makes all decisions, without I/O.  The method:

1. **Observe.**  ``trace`` (``tracer``) resolves its ``targets``, and the ``prober`` sends real
   packets, whose steps the nodes record.  ``backends`` and ``tiers`` continue behind proxies and
   other servers, and ``failing_pods`` behind a pod that does not serve.  The ``examiner`` checks
   that the right server has responded.  ``diagnose`` (``lasting_findings``) has the nodes follow
   imagined connections instead (``walker``).  Either way, a failure is an ``Attempt``.
2. **Gather** the ``Evidence``: the API's objects, each node's state, and the journals of changes.
   A node also reports its *deviations*: where its kernel differs from what its daemons want.
3. **Explain the state** (``core/causes.py``).  The first *explainer* that recognizes an attempt
   states what is wrong now, and *checks* find the faults that no connection has hit.  This needs no
   journal, so it covers what has never worked.  The ``daemons`` add their own reasons.
4. **Find the change.**  Undo each recent change in a copy, newest first, and repeat the decision
   that fails.  The first undo that repairs it is the cause, and its command is the remedy.  Such a
   *trial* runs where the decision is made:

   - Services, policies, Ingresses and Gateways: ``core/journal/search.py``.
   - A daemon's settings: ``kube/changes/trials.py``; CoreDNS's: ``userland/dns/core/review.py``.
   - A firewall: ``rule_trials.py`` in ``agents/node/control/firewall``.
   - Routes, ip rules, addresses, NAT rules and sysctls: a walk without the change (``trials``).

   Two subjects have no trial.  Devices and neighbors are rated by their part in the lost packet's
   path (``core/datapath/guilt.py``), and the settings of a pod's program by how it fails
   (``core/changes/servers.py``).  A remedy that deletes a user's configuration keeps its command
   only if a walk shows that it helps and breaks nothing (``core/flows/removal_trials.py``).
5. **Rank.**  Each result is a ``Finding``, and the most fundamental one comes first.  What an
   ``Obstacle`` such as a crashed node explains becomes one of its effects.  A remedy with commands
   is a ``Remedy`` (``emulator/base/remedy.py``); a command in a plain text would not be checked.

The list of injected faults is a cause only for faults of pods.  Otherwise it adds detail, such as a
failed link's remedy, and sets the timeouts of probes.
"""
