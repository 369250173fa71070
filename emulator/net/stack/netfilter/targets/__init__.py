"""The targets of iptables rules."""
