"""What flannel adds to Podwire's tools, such as ``podwire demo``."""
