"""A machine that joins a cluster: its admission, its directory, and how it follows the first.

If its disk is full, it keeps running, and applies changes of nodes and faults from memory.  It
stores them, and starts its new nodes, when there is space again.  If it is removed from the
cluster, it stops and keeps its files.
"""
