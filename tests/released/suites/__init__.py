"""``make test-released``: runs the releases' own tests against the working tree.

Each release is taken from Git without its product, and runs with its own pytest configuration and
helpers.  ``selection.py`` states which tests run, and ``expected_failures.toml`` which must fail.
Arguments are passed to pytest::

    python -m tests.released.suites -x -k served
"""
