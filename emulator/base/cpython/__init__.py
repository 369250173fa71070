"""Code that depends on the internals of CPython.

Apart from ``host``, only this package may use ``ctypes``.  The memory optimizations are optional:
``tuning.py`` turns them off.  ``redirects.py``, ``interrupts.py``, ``native_calls.py`` and
``abandoned_threads.py`` serve users' tests; only ``testing/patches`` may use the first.

On tested versions, and unless ``PODWIRE_CPYTHON_TUNING=off``, the zygote interns strings before its
imports.  For clusters of more than 5 nodes, it also copies the code that nodes execute into one
contiguous region and makes all objects immortal.

In virtual time, ``collector.py`` raises the garbage collector's thresholds while a large cluster
runs, and suspends collections while a cluster starts.
"""
