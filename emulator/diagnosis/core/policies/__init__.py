"""Explains what network policies do to a connection.

``drops`` names the policy that denies a packet, and ``remedies`` admits it.  ``ineffective``
finds policies that do not have their intended effect.
"""
