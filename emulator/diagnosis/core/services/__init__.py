"""Explains failures of Services, their pods, kube-proxy and Ingresses."""
