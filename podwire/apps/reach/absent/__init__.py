"""Stand-in pods for the rest of the cluster, which the input mentions but does not contain.

A chart's policies mostly name the pods of other charts.  Only a pod can send or receive a probe, so
a rule about an absent pod would be invisible.  ``choice.choose`` therefore picks a few pods to add,
the same ones for both sides of a diff.  It is pure, and uses these modules:

* ``model`` has the pods of an input and the stand-ins, and ``rules`` the rules of the policies.
* ``backends`` tells a Service whose pods are absent from one whose selector has a mistake.
* ``witnesses`` finds pods that show each changed rule, with the search for labels in ``labels``.

These modules evaluate selectors only to choose pods.  Every verdict still comes from a packet.

``pods`` adds the stand-ins to a running cluster for a survey, and removes them before any flow is
traced and any node fails.  ``rows`` selects their connections for the report.
"""
