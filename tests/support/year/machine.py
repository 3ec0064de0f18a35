"""One simulated host without a cloud, whose clock a test moves by hand."""

from beehive.messages.tasks import WatchHealth
from tests.support.year.agent import TARGET, ObservedService


class Machine:
    """A host whose service was upgraded an hour ago."""

    def __init__(self, root):
        self.now = 1000.0
        self.service = ObservedService(root, lambda: self.now, lambda: self.now)
        self.unit = self.service.unit
        self.unit.run()
        self.service.record_change("v1.0.0", "v1.1.0")
        self.service.connect()
        self.wait(3600)

    def wait(self, seconds):
        """Let the agent observe for this long, and return the last health."""
        for _ in range(min(40, max(1, seconds // 15))):
            self.now += max(15, seconds / 40)
            health = self.service.observe()
        return health

    def reboot(self, *, is_clean=True, starts=True, away=60):
        if is_clean:
            self.unit.is_host_stopping = True
            self.unit.request_stop()
            assert self.service.stop_agent()
            assert self.service.observe().host == "ShuttingDown"
        self.now += away
        self.service.boot()
        self.service.start_agent()
        self.service.connect()
        if starts:
            self.unit.run()

    def ask(self):
        self.now += 1
        request = WatchHealth(job="north", uid="u", target=TARGET, sent_at=self.now, seconds=0, needs_answer=True)
        self.service.monitor.watch(request)
        return self.service.observe()
