"""The language of the control socket: commands, expressions and replies."""
