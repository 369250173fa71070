"""The proxy of one built-in Gateway: nginx, with Gateway API's matcher as its content handler.

The controller in ``agents/controllers/gateway`` creates a Deployment for each Gateway, whose pods
run ``program``.  That follows the API server, and passes each change to ``core``, which configures
nginx's listeners and decides the outcome of each request.  ``certificates`` reads the Secrets of
HTTPS listeners, and ``mirroring`` sends the copies of requests.
"""
