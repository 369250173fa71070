"""Clusters with the real control plane; PODWIRE_TEST_KUBERNETES selects its version."""
