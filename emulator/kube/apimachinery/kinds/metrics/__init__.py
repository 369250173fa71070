"""The group ``metrics.k8s.io``, which in other clusters metrics-server serves."""
