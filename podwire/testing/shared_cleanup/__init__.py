"""Resets a shared cluster between the tests that use it.

``snapshot`` takes an ``inventory`` of etcd before and after a test, and has ``testing.cleanup``
undo the ``changes``.  With a real control plane, ``real_inventory`` reads the objects.  ``nodes``
restores the node list, and ``programs`` waits until those of wider fixtures have recovered.
"""

from podwire.testing.shared_cleanup.snapshot import Snapshot

__all__ = ["Snapshot"]
