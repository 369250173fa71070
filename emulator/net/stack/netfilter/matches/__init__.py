"""The matches of iptables rules, a file for each family."""
