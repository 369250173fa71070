"""The live map of a cluster, for the dashboard and for ``trace --svg`` and ``--html``."""
