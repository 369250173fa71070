"""``podwire reach``: finds the connections that a user's manifests allow.

No policy is evaluated here.  The manifests run in an emulated cluster, and every verdict comes
from a packet.  ``run`` joins these steps:

1. ``inputs`` reads and validates the files.
2. ``blueprint`` plans a cluster for their objects, with a stand-in for each container.
   ``control_plane`` chooses that cluster's controllers.
3. ``lab`` looks into that cluster, which runs in virtual time.  ``outside`` provides the hosts
   outside the cluster, and ``outage`` powers off nodes.
4. ``survey`` sends the probes that ``core`` plans, and ``lookups`` tests DNS.  ``findings`` looks
   for faults in their results.  ``answers`` traces the single flows that the user asks about.
5. ``result`` is what the user gets, with the ``notes`` on the input, and ``output`` formats it.

``podwire up --from`` uses the blueprint too.  The survey walks its probes as ``diagnose`` does, and
explains failures with the same explainers.  The client machine has a network namespace for each
outside address.

- ``absent`` adds pods for the rest of the cluster, which run only during a survey.  It evaluates
  selectors to choose them, never for a verdict.
- ``inputs/effects.py`` reads what an unenforced policy may deny or allow, and ``core/influence.py``
  decides which results that leaves unknown.  ``policy_changes`` compares such policies, and
  ``trace_influence`` applies the rule to traces.
"""
