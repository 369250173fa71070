"""Records what the manual of a release shows, and finds the differences of the working tree.

Each of these modules has ``record``, which reads a checkout of the release, and ``differences``:
``command_line``, ``cluster_files``, ``python_names``, ``pytest_names``, ``variables``, ``outputs``
and ``examples``.  ``upgrade_steps`` decides whether the changelog allows a difference.
"""
