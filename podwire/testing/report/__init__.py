"""The report of a failed test: what happened in its cluster, and why.

The plugin calls ``hooks``.  ``observation`` reads the cluster, ``builder`` composes the sections,
and the other modules compute their contents without I/O.

A report merges the diagnosis with each node's bounded log of drops and the ``Journal`` of faults,
which reads the cluster's state when an exception ends a block.
"""

from podwire.testing.report.hooks import (
    CAPTURES,
    begin,
    begin_period,
    describe,
    mark_start,
    sections,
)

__all__ = ["CAPTURES", "begin", "begin_period", "describe", "mark_start", "sections"]
