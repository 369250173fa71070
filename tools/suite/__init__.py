"""The tools with which the Makefile runs the tests.

- ``steps.py`` times each step of a target, and prints one summary of all steps.
- ``counts.py``, a pytest plugin, passes it the outcomes of a step's tests.
- ``shards.py``, another plugin, runs a share of the test files.
- ``one_process.py``, a third, keeps tests that start processes out of the fast tiers.
- ``affected.py`` lists the test files that belong to the changes since a commit.
- ``related.py`` finds the tests of a package, also for ``make mutants``.
"""
