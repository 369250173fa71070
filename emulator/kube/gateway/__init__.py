"""Kubernetes' Gateway API, for the built-in Gateway and for those of other controllers.

All code here is pure.  The controller, the proxy, diagnosis and the map share it, so that the
status of a route, the proxy's response and the prediction of ``podwire trace`` always agree.

The resources:

- ``kinds`` names them, and ``definitions`` has their schemas.
- ``support`` lists what the built-in Gateway implements, and finds the fields that it does not.
- ``wellformed`` checks the fields that an API server may not have validated.
- ``mirrors``, ``timeouts`` and ``expressions`` read these parts of a rule.

The path from objects to a response:

1. ``references`` holds all objects in a ``GatewaySnapshot``, and resolves backends and
   certificates.
2. ``attachment`` computes the ``Table`` of one Gateway: its listeners and their routes.
3. ``matching`` selects the rule of a table that serves a request, with the help of ``index``.
4. ``filters`` applies that rule's filters to the request and the response.

Diagnosis, which also handles the Gateways of other controllers:

- ``tables`` adds what a controller reports in the status to a table.
- ``entrances`` finds the addresses and ports at which clients reach a Gateway.
- ``trace_plans`` chooses the requests of a trace, and ``tracing`` predicts their outcome.
  ``timeout_reasons`` explains a request that a rule's timeout has ended.
- ``reasons`` and ``backend_reasons`` explain why something serves no requests, with the helpers of
  ``findings``.  ``reports`` finds the objects whose status needs such an explanation.
"""
