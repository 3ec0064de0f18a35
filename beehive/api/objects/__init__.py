"""Jobs, rollouts and reboot policies with the codes in their status, and the other objects that Beehive stores."""
