"""Explains failures of Services, their pods and Ingresses from the API's objects.

A request needs a Service's ``addresses``, a node that forwards its ``traffic``, ``endpoints``,
ready ``pods`` and their ``listeners``.  ``checks`` examines all objects without a probe.
"""
