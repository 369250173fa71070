"""The controller of the GatewayClass podwire: a proxy for each Gateway, and all status.

``loop`` maintains the GatewayClasses.  Once a cluster has a Gateway or a route, it loads
``reconciler``, which carries out the plans of ``core``.  The controller does not configure the
proxies: each of them (``emulator/userland/gateway``) reads the routes from the API server.
"""
