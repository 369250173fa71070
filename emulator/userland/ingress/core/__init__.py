"""From Ingresses to the configuration of nginx."""
