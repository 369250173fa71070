"""The IPv4 layer of a namespace: addresses, routes, neighbours, ICMP, fragments."""
