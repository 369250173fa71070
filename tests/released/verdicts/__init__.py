"""Fixed inputs of ``trace``, ``diagnose`` and ``reach``, whose verdicts must not change.

A verdict is what a user's script can rely on: the exit code, and the kinds of the findings.  Texts,
notes and remarks are not part of it, because any release may add or reword them.

``clusters/`` has the inputs of ``trace`` and ``diagnose``; ``run_cluster.py`` describes the format.
A file in ``reach/`` has ``files`` with manifests, and ``cases`` with command lines that name them.
Most inputs are copies from ``tests/sim``, so that a change of those tests cannot hide a changed
verdict.  A recording has the digest of its input, so put new cases in a new file.

``corrections.toml`` lists the verdicts that differ from a release's, each with its evidence.
"""
