"""Judge a stage after its jobs have ended: the verdict of each host, and what the stage still waits for."""
