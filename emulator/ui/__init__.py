"""The server of ``podwire ui``: the dashboard, a proxy of the Kubernetes API, and the live map."""
