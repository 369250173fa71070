"""The inputs and results of a diagnosis: evidence and attempts, findings and obstacles.

Several records describe a cause.  Each ends as a ``Finding``, which has a rank, finished sentences,
and commands that are quoted for the user's shell:

- An ``Obstacle`` adds a finding's extent: the machines that it separates, and what it breaks.
- A ``Reason`` (``host/control/reasons.py``) is what a daemon knows about its own decision.
- A ``Misconfiguration`` (``agents/pod_network/node.py``) is a setting that a node reports
  unprompted.  It names the affected peers, so it can become an obstacle.
- A ``PolicyProblem`` (``agents/networkpolicy/core/flows.py``) is what a pod network finds in its
  own kinds of policies.  Unlike a reason, it can be a mere note.
"""
