"""The ``podwire`` command: one module per subcommand; ``main`` parses the command line."""
