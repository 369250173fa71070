"""Resets a shared cluster between the tests that use it."""

from podwire.emulator.testing.shared_cleanup.snapshot import Snapshot

__all__ = ["Snapshot"]
