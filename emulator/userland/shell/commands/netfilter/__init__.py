"""iptables, nft, ipset and conntrack."""
