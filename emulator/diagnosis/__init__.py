"""Probes a cluster as a client would, and explains failures: ``trace`` and ``diagnose``."""
