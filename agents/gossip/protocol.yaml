# The explanations of the map's protocol view.
summary: >-
  Each node pings one other node in every interval. Without an ack, it asks others to ping for it. If they get through,
  only the link is broken: the node tests its other links, and advertises those that do not work. Every node computes
  shortest paths without the advertised links, so packets take a detour through as many relays as they need. If the
  others get no ack either, the silent node is suspected, and it is declared failed unless it refutes that in time.
  Each such update spreads from node to node. It carries the incarnation of its subject: a counter that only that node
  increases, so that a newer update overrides older ones.
terms: {unit: member, healthy: alive}
messages:
  ping: A probe that asks a node whether it is alive. It also carries recent updates.
  ack: The reply to a ping. A node that pinged for another one passes it on.
  ping-req: After a missed ack, asks a third node to ping the silent one.
  nack: The third node got no ack either.
  link test: >-
    A ping that tests a link, a tunnel or a relay, or its ack. They come in bursts, and repeat until a broken link
    recovers, so only a sample is drawn.
  gossip: Recent updates, sent to a few random nodes. While links are broken, updates are flooded to all nodes.
  sync: >-
    The whole member list, exchanged over TCP on joining, periodically, when a partition heals, and when two nodes
    disagree about the links.
