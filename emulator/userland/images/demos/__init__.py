"""Images of the sample applications in tutorials and books."""
