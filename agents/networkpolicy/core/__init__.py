"""NetworkPolicies as iptables rules, and as rulings on single flows; no module does I/O.

``model`` parses a NetworkPolicy, and two independent paths start from there:

* To enforce it, ``policies`` compiles iptables rules and IP sets, and ``policy_table`` writes them
  to a node's emulated kernel.  ``permissions`` has the RBAC rules for reading the objects.
* To explain it, ``rulings`` lists the conditions of each rule that a flow does not meet.
  ``evaluator`` turns these into the policy's ``Ruling``, and does the same for Calico's policies.
  ``verdicts`` combines the rulings of all policies and tiers.  ``flows`` has the shared records.
"""
