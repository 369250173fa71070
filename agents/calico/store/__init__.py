"""Calico's datastore in etcd, under libcalico's own keys and in its JSON.

``Datastore.read(*Query)`` is one snapshot and ``commit(*Write)`` (Create, Update, Delete, Check,
Unchanged) all or nothing; each is one transaction of etcd.  A block and its handle, or a new block
and its affinity, are written together, so the only intermediate states are those of libcalico
itself (``pending``, ``pendingDeletion``).  On top of this package, ``resource_client.py``
validates, defaults and cleans up as libcalico's clients do.

A ``Mirror`` is a local copy of some prefixes, kept current by a watch: one for all daemons of a
node, and one of the IPAM blocks for felix where VXLAN is in use.  Every node receives every change,
so each reader first checks whether a change concerns it, and only then computes anything; ``Pace``
limits how often that happens, the more nodes the less often.
"""
