"""Relates the journal of changes to a failure that the explainers have described.

The explainers say what is wrong now; the journal says who made it so.  ``scope`` collects what a
failure involves, and ``relevance`` decides which changes touch that.  ``blame`` picks the change
behind a finding, with the help of ``service_trials`` and ``servers``, and ``listing`` attaches the
changes to it.

Policies, lookups, routes of HTTP proxies, kernels and daemons find their changes themselves,
because only they can repeat their decisions.
"""
