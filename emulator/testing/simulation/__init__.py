"""Runs a user's code in virtual time: its clocks, randomness and threads follow the simulation."""
