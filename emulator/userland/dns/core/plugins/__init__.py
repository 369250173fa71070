"""The plugins of the DNS server, a file each; ``table.py`` names them in CoreDNS's order."""
