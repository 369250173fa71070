"""The dashboard at ``/ui``: a browser's application, and the server of its files.

The application is in ``app/``, except for its Network page, which is in ``podwire/map/app/``.  It
uses the Kubernetes API and the streams below ``/podwire``, with the credentials of
``kubectl proxy`` or ``podwire ui``.

Both directories have the same layout: ``api/`` (requests and watches), ``model/`` (pure), ``view/``
and ``pages/`` (one file per page).  ``files.py`` serves them as one tree.
"""
