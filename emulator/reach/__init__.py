"""``podwire reach``: finds the connections that a user's manifests allow.

``inputs`` reads the files, and ``blueprint`` turns their objects into a cluster.  ``lab`` runs that
cluster in virtual time, ``survey`` sends the probes that ``core`` plans, and ``output`` formats
the ``Report``.  ``run`` joins these steps.
"""
