"""``systemPods: true``: a node's network daemons run as the pods of DaemonSets."""
