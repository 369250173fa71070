"""The phases of one attempt of the ``prober``, in the order in which a client goes through them.

They are ``lookups``, ``connections``, ``full_size`` and ``requests``.  ``shared`` has the log that
they write, and the two ways in which they repeat probes until these have met every choice.
"""
