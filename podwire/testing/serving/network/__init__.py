"""Sends the connections and name lookups of served code through its pod.

``hooks`` patches the event loop, the socket module and some ``libraries``.  asyncio's sockets
become ``transports`` in the pod, and a ``socket_pair`` joins each of the ``plain_sockets`` to one.
``guard`` and ``native_code`` reject what would still reach the host, from Python and from C.
``processes`` rejects child processes, and ``entrances`` the test's own addresses.
"""
