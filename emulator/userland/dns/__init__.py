"""Cluster DNS: the CoreDNS server and the pods' resolver.

``core/`` has the logic: messages, the Corefile, plugins, the search list.  ``listener.py``,
``exchange.py`` and ``resolver.py`` do the I/O.
"""
