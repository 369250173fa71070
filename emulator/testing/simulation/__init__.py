"""Runs a user's code in virtual time.

``simulation`` owns the event loop, and patches ``clocks``, ``entropy`` and ``certificates`` for the
threads that ``membership`` names.  ``threads`` schedules them, by way of ``thread_hooks``.
"""
