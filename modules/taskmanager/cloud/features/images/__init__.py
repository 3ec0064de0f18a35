"""Get what a job's images need: their digests, and the logins for their registries."""
