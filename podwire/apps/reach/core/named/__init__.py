"""The Services that manifests name, and that must therefore be reachable; pure.

``addresses.py`` finds hosts and ports in text, ``settings.py`` finds the texts that a container
gets, and ``dependencies.py`` joins both into the Services that workloads need.  ``routes.py`` finds
the backends of Ingresses and Gateway API routes, and ``misspellings.py`` judges their names.
"""
