"""The matches of iptables rules, one module per family."""
