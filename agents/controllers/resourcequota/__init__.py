"""Computes each namespace's usage of its ResourceQuotas."""
