"""The tools with which the Makefile runs the tests.

- ``steps.py`` times each step of a target, and prints one summary of all steps.
- ``counts.py``, a pytest plugin, passes it the outcomes of a step's tests.
- ``shards.py``, another plugin, runs a share of the test files.
- ``one_process.py``, a third, keeps tests that start processes out of the fast tiers.
- ``affected.py`` runs and lists the tests of the changes since a commit.  ``changes.py`` reads
  those, ``ranking.py`` orders the tests by their relation to them, and ``selection.py`` chooses.
- ``recall.py`` measures that choice on past commits.
- ``related.py`` finds the tests of a package for ``make mutants``.
"""
