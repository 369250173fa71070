"""Explains the failure of a pod by the connections that the pod itself opens."""
