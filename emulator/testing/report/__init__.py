"""The report of a failed test: what happened in its cluster, and why."""

from podwire.emulator.testing.report.collecting import begin, describe, sections

__all__ = ["begin", "describe", "sections"]
