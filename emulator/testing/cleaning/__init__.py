"""Resets a shared cluster between the tests that use it."""

from podwire.emulator.testing.cleaning.snapshot import Snapshot

__all__ = ["Snapshot"]
