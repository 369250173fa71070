"""The server of ``podwire ui``: the dashboard, a proxy of the Kubernetes API, and the live map.

``server`` checks each request with ``access``, and passes it to the API ``proxy`` or the map's
``routes``, which run ``actions`` and ``probes``; ``commands`` validates their input.  ``browser``
and ``published`` hand the URL to the user, with the token that ``tokens`` derives.

For Compose's map, ``published`` passes that URL to later ``podwire ui`` commands over a Unix
socket.
"""
