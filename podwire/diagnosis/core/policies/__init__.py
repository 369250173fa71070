"""Explains what network policies do to a connection.

The kernel's rules show that a policy dropped a packet, but not why.  So ``evaluation`` evaluates
the policies again for that packet, from the API's objects.  The other modules build on it:

- ``drops`` names the policy that denies a packet, or the one that comes closest to allowing it.
- ``needs`` recognizes the connections that the cluster itself needs, such as DNS queries.
- ``remedies`` writes the command that admits a denied connection, and no other.
- ``changes`` finds the change since which a packet is denied, and checks its undo.
- ``host_network`` finds the change since which a pod has its node's address, and is not selected.
- ``side_effects`` finds the changes that block traffic in use, for ``podwire diagnose``.
- ``ineffective`` finds policies that do not have their intended effect.
"""
