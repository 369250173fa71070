"""What the documents and archives of images say, without I/O."""
