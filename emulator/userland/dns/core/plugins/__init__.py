"""The DNS server's plugins, one per module; ``../server.py`` lists them in CoreDNS's order."""
