"""One cluster on many machines: joining, the gateway, and the state that machines share."""
