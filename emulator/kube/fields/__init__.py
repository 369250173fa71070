"""What the emulation does with each field of Kubernetes' objects; pure.

A field that is stored and then ignored gives a wrong result without any sign.  Therefore each field
of the workloads, Services, Ingresses and policies has an entry in one table, which has the shape of
the objects themselves.  ``entries`` defines the kinds of entry, ``table`` assembles the table from
the other modules, and ``gaps`` finds the fields of an object that need a warning.

The API server's warnings, the ``NotEmulated`` Events and the manual's list all come from the table.
A test compares it with the OpenAPI schemas, so a new field needs an entry.
"""
