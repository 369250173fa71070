"""Commands that generate text from their arguments."""
