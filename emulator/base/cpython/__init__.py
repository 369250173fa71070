"""Memory optimizations that depend on the internals of CPython.

Apart from ``host``, only this package may use ``ctypes`` or assign to attributes of other modules.
Everything here is optional: ``tuning.py`` turns it off.
"""
