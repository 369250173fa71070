"""Manifests and peers for the tests of ``podwire reach``."""
