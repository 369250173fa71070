"""The servers that the real kube-apiserver calls, in a cluster with ``--kubernetes``."""
