"""Turns the state of a cluster into a picture and its panels; no I/O.

The input is a ``snapshot`` and one viewer's ``View``, and the output is a ``frame``.  It has the
picture (``scene``, with the overlay of a ``probe``) and the panels: ``details``, ``actions``,
``events`` and ``timers``.  Only ``events`` and ``traffic`` keep state between polls.
"""
