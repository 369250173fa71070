"""The report of a failed test: what happened in its cluster, and why."""

from podwire.emulator.testing.report.builder import (
    CAPTURES,
    begin,
    describe,
    mark_start,
    sections,
)

__all__ = ["CAPTURES", "begin", "describe", "mark_start", "sections"]
