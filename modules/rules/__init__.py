"""The decisions that several modules and commands share. They are pure functions, and perform no I/O."""
