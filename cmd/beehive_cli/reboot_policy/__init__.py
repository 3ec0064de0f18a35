"""`beehive reboot-policy`, which shows, suspends and resumes the policies."""
