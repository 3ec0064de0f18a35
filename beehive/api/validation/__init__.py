"""What is wrong with an object, and what is valid but may not do what its author expects."""
