"""The mirror's own errors. Their messages reach the node, and through it the job's status."""

from beehive.errors import RejectedError


class DeniedError(RejectedError):
    """The node asked for something that the mirror must not give it."""
