"""The sed language: parser and interpreter."""
