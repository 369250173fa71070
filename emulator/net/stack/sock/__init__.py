"""TCP, UDP and ping sockets of one namespace: protocol cores, no I/O, no asyncio.

``SocketTable`` (table.py) is the entry point: it takes packets from the namespace, finds their
socket and sends the packets of sockets.  ``TcpConnection`` (tcp.py) is RFC 9293 in segments and
timers; its halves are ``Sender`` (tcp_send.py, tcp_recovery.py) and ``Receiver`` (tcp_receive.py),
its states one table (tcp_state.py).  emulator/net/aio/stack.py offers them to asyncio programs.
"""
