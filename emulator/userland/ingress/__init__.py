"""An Ingress controller: it configures the emulated nginx as ingress-nginx does the real one."""
