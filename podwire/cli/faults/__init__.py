"""Subcommands that inject and remove faults.

``inject`` implements the subcommand of every kind in ``base/fault_kinds.py``, and ``heal`` ends
faults.  Both only parse options and print; ``cluster/faults`` does the work.
"""
