"""The Helm chart on a real Kubernetes of three nodes: ``make test-chart``."""
