"""What Calico adds to Podwire's tools, such as ``podwire demo``."""
