"""The decisions of the Gateway controller, as pure functions from objects to API requests.

``proxies`` plans the Deployment and the Service of each Gateway.  ``status`` plans the status of
Gateways and routes, and ``classes`` that of GatewayClasses.
"""
