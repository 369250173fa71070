"""Kubernetes libraries: API machinery and the client."""
