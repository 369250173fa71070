"""The session with one neighbor: state machine, connections, timers, errors and restarts."""
