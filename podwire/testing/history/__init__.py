"""The operations of a test's clients and their outcomes, for ``Cluster.history``.

``recorder`` is the public class.  ``operations`` finds and describes lost writes, ``outcomes``
classifies exceptions, and ``jepsen`` formats a history for external checkers; these are pure.
"""
