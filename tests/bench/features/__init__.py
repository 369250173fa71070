"""One table of every feature's CPU time: ``python -m tests.bench.features [PATTERN ...]``.

A row names a job, a size, and a peer that does comparable work.  The job runs at size 1, which
gives its fixed cost, at the row's size, and at ten times that; the peer runs at the largest size.
Only a job's ``timed`` block counts, with the CPU time of all processes.  To add a feature, add a
row to a module in ``rows``.
"""
