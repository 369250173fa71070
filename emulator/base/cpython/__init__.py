"""Code that depends on the internals of CPython.

Apart from ``host``, only this package may use ``ctypes`` or assign to attributes of other modules.
The memory optimizations are optional: ``tuning.py`` turns them off.  ``redirects.py`` and
``interrupts.py`` serve tests in virtual time.
"""
