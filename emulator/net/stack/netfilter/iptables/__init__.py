"""iptables as text: command lines, rule files and listings."""
