"""The parts of a search that are specific to real time, where each run has real processes.

- ``pool`` runs several at a time, as ``core/concurrency`` decides from the ``host_load``.
- Each run has a ``reaper``: a process that limits its time, measures it with a ``meter``, and
  finally removes its ``process_tree``, its ``shared_memory`` and its files.
- ``conclusion`` shrinks a failure with ``core/chance``.  ``rates`` measures how often a schedule
  fails, also for a replay file.

The pool repeats a run that failed while it was starved of CPU time.
"""
