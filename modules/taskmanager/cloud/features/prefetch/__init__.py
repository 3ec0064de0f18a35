"""Have nodes download their job's image ahead of their turn."""
