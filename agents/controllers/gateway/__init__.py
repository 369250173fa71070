"""The controller of the GatewayClass podwire: a proxy for each Gateway, and all status."""
