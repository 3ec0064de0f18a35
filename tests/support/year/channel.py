"""The year's channel and its registry. `tests/integration/rollout/test_follow.py` uses real servers instead."""

from beehive.errors import UnavailableError
from beehive.messages import images


class Channel:
    """Offers `version`, and answers for the digests module. Both are away while the year's registry is."""

    sends = asks = ()

    def __init__(self, year):
        self.accepts = (images.LookUpDigests,)
        self.version = year.first_version
        self._year = year

    async def read(self, name):
        if not self._year.is_registry_up:
            raise UnavailableError(f"channel {name} cannot be reached")
        return self.version

    async def run(self, endpoint):
        endpoint.ready()
        async for envelope in endpoint.messages():
            is_up = self._year.is_registry_up
            endpoint.reply(envelope, images.Digests({}) if is_up else images.NoDigests("it cannot be reached", True))
