"""The flow cache: replays the slow path's decisions for later packets of a flow."""
