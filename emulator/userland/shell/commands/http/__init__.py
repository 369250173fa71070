"""HTTP clients: curl, wget, ab and httping."""
