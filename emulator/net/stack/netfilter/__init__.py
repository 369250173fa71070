"""Tables, matches, targets, connection tracking, NAT and the iptables commands of a namespace."""
