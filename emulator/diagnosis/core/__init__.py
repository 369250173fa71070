"""Derives causes from the state of a cluster; no I/O.

The inputs are the ``evidence`` and, for a trace, the ``attempt``; the result is a ``finding``.
``causes`` combines the layers, each of which imports only the later ones: ``dns`` and
``policies``; ``explainers``; ``datapath``; ``survey``, which collects all obstacles; ``fabric``;
``routing`` and ``services``.  Decisions use fields, not the wording of Podwire's messages.
"""
