"""Code that depends on the internals of CPython.

Apart from ``host``, only this package may use ``ctypes``.  The memory optimizations are optional:
``tuning.py`` turns them off.  ``redirects.py`` and ``interrupts.py`` serve users' tests, which
cannot work without them; only ``testing/patches`` may use the former.
"""
