"""Elects the node that answers ARP for the address of a LoadBalancer Service."""
