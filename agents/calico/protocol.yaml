# The explanations of the map's protocol view.
summary: >-
  Each node has a BGP session with each of its peers, and announces the routes to its own pods. A session closes when
  its hold timer expires, and its routes are withdrawn. In a full mesh, nodes do not pass on each other's routes, so
  there are no detours. In racks, nodes peer with their routers, which pass the routes on. With two IP families, these
  are the IPv4 sessions.
# A timer belongs to a session, so it is drawn beside its owner, and not beside the peer that it waits for.
sessionTimers: true
terms: {unit: session, healthy: Established, subnets: Blocks, doubt: silent peer}
messages:
  OPEN: Starts a session, and proposes a hold time.
  KEEPALIVE: Confirms an OPEN, and later restarts the peer's hold timer.
  UPDATE: Announces or withdraws routes.
  NOTIFICATION: Closes a session, and gives the reason.
  ROUTE-REFRESH: Asks the peer to send its routes again.
