"""Decides what ``trace`` probes and reads next."""
