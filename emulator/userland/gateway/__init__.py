"""The proxy of one built-in Gateway: nginx, with the matcher as its content handler."""
