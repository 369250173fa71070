"""End-to-end tests of the pod networks."""
