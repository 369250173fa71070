# The explanations of the map's protocol view.
summary: >-
  Each node pings one other node in every interval. Without an ack, it asks others to ping for it. If they get through,
  only the link is broken, and packets take a detour. If they do not, the node is suspected, and it is declared failed
  unless it refutes that in time. Each such update spreads from node to node. It carries the incarnation of its
  subject: a counter that only that node increases, so that a refutation overrides older updates.
messages:
  ping: A probe that asks a node whether it is alive. Like every message, it also carries recent updates.
  ack: The reply to a ping. A node that pinged for another one passes it on.
  ping-req: After a missed ack, asks a third node to ping the silent one.
  nack: The third node got no ack either.
  gossip: Recent updates, sent to a few random nodes.
  sync: The whole member list, exchanged over TCP on joining, periodically, and with failed nodes.
