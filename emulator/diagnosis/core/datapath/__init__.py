"""Explains packets that the kernels of nodes and pods lose, or the links between them.

``checks`` needs no probe, and ``drops`` explains a probe's drop by its reason.  The other modules
each describe the faults of one part of a kernel, for both.
"""
