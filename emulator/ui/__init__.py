"""The server of ``podwire ui``: the dashboard, a proxy of the Kubernetes API, and the live map.

``server`` checks each request with ``access``, and routes it to the API ``proxy``, the map,
``actions`` or ``probes``; ``commands`` validates the input of the last two.  ``browser`` and
``published`` hand the URL with its token to the user.
"""
