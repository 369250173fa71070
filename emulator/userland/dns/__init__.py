"""Names of the cluster: CoreDNS's server, and the resolver of pods.

``core/`` thinks: messages, the Corefile, plugins, the resolver's search list.  ``server.py`` and
``resolver.py`` are their sockets.
"""
