"""The server side of exec, attach and port-forward over SPDY, for the API server and kubelets."""
