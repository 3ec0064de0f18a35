"""`beehive doctor` and `beehive edge doctor`: checks that change nothing, and say how to fix what they find."""
