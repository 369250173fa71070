"""Runs a user's code in virtual time.

``simulation`` owns the event loop, and patches ``clocks``, ``entropy`` and ``certificates`` for the
threads that ``membership`` names.  ``threads`` schedules them, by way of ``thread_hooks``.

Those threads run one at a time, before the clock advances.  ``base/cpython/redirects.py`` exchanges
the C function behind a built-in, so that earlier references follow virtual time too.
"""
