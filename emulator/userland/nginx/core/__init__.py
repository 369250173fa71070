"""nginx without sockets: configuration, choice of location and upstream server, answers."""
