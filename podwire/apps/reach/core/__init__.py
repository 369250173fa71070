"""Plans the probes of ``podwire reach``, and turns their results into a report; pure.

``ranges`` has the sets of ports and addresses that all other modules use.  ``conditions`` reads
from a pod's firewall which peers and ports it can tell apart.  ``ends`` groups the pods and outside
addresses that no rule tells apart, ``matrix`` plans the probes between them, and ``services`` those
of Services.  ``table`` merges the results by workload, into the records of ``report``.

``flows`` and ``needs`` have the connections that should work: those that the user expects, and
those that the objects imply.

There is one probe for each distinguishable case of egress, and then of ingress.  ``source_groups``
finds the sources with equal results, and ``table`` also compares two states.
"""
