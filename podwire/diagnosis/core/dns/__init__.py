"""Explains DNS lookups that fail, are slow, or give a wrong address.

``lookups`` follows a query from the client to its answer, and asks one module about each stage:

1. ``clients``: do the pod's resolv.conf and hosts file lead to cluster DNS and to the right name?
2. ``server``: does cluster DNS run, and answer correctly?  If not, ``installation`` looks for the
   field that differs from the objects with which the cluster was created.
3. ``names``: does the name exist?  This covers Services, aliases and external names.

``pod_changes`` and ``config_maps`` bring in the journal's changes to pods and to the Corefile.

For ``podwire diagnose``, each stage also has a function ``check_...`` that needs no lookup.

``diagnose`` sends no queries.  Up to 8 CoreDNS pods compute their responses for every Service, for
a few short names with each distinct ``resolv.conf``, for up to 64 names in ``hosts`` or ``file``,
and for samples of ``rewrite`` rules.
"""
