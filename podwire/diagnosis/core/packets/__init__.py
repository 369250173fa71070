"""Turns the steps that nodes record for a probe into the journey of a request and its reply."""
