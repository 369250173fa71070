"""nginx without sockets: configuration, location and upstream selection, responses."""
