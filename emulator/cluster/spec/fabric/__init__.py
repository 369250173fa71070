"""The routed network of a cluster file with ``racks``, ``routers`` or ``links``."""
