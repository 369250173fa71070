"""Probes a cluster as a client would, and explains failures: ``trace`` and ``diagnose``.

``gather`` reads the ``Evidence``, and ``lasting_findings`` diagnoses it.  For a trace, ``tracer``
resolves the arguments (``targets``) and runs a ``prober``, whose ``sender`` records the steps of
each packet; ``trace_result`` is the outcome.  ``matrix`` probes many pairs.  ``core`` decides.
"""
