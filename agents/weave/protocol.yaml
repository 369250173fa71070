# The explanations of the map's protocol view.
summary: >-
  Each router connects to all others, and sends heartbeats on each connection. After 60 s without one, it closes the
  connection. Routers gossip their lists of connections, and each computes shortest paths from them, so packets cross
  other routers where a direct connection is missing.
sessionTimers: true
terms: {unit: connection, healthy: established, subnets: Ranges, doubt: silent peer}
messages:
  heartbeat: Shows that a connection works. It is sent every 10 s over UDP, and every 30 s over TCP.
  topology: Routers' lists of connections, sent after a change and every 30 s.
  IPAM: Which router owns which pod addresses, and requests for more.
  ack: Confirms over TCP that a first heartbeat or an MTU probe has arrived.
