"""Fixtures of the tests with the real control plane."""

from tests.e2e.conftest import home

__all__ = ["home"]
