"""Stops and starts the units that go with the target's service.

These are the units that depend on it, those that can start it, and the services of `alsoRestart`. The record lists all
that were running as `dependents`, so that a resumed attempt starts them again too.
"""

from msgspec.structs import replace

from beehive.errors import UnavailableError
from modules.upgrader.attempt.executor import Part
from modules.upgrader.attempt.phases import UNDO
from modules.upgrader.host.health.checks import KEADM
from modules.upgrader.host.names import keadm_log
from modules.upgrader.host.services import activation, systemd
from modules.upgrader.host.services.service import Service, Status


class RelatedUnits(Part):
    """The related units during one attempt. Most methods raise UnavailableError or OSError."""

    def sharing(self) -> list[Service]:
        """Return the services of `alsoRestart` that were running before the change."""
        return [service for service in self._siblings() if systemd.unit_name(service) in self.record.dependents]

    def _siblings(self) -> list[Service]:
        """Return the services of `alsoRestart`. They matter only under systemd, and if the program is replaced."""
        names = self.layout.also_restart if self.plan.changes_program and self.host.has_systemd else ()
        return [Service(name, records=self.layout.records) for name in names]

    def _services(self) -> list[Service]:
        """Return the target's service first, followed by the services of `alsoRestart`."""
        return [self.host.service, *self._siblings()]

    @property
    def _may_block(self) -> bool:
        """Whether keadm may block starts of the service. A provider may have to start it, and would wait in vain."""
        return self.host.has_systemd and self.layout.is_own and self.plan.tool == KEADM

    def note(self) -> None:
        """Persist the units that the stop will take down, because afterwards nothing shows that they were running."""
        try:
            dependents = self.host.stopped_with(self._siblings())
            if self._may_block:
                activation.allow_blocking(self.host.services, self._services())
        except (UnavailableError, OSError) as error:
            if self.record.phase not in UNDO:
                raise
            keadm_log.warning("the dependent units cannot be listed: %s", error)
            return
        if not set(dependents) <= set(self.record.dependents):
            self.record = replace(self.record, dependents=tuple(sorted({*dependents, *self.record.dependents})))
            self.attempt.save_if_possible()

    def stop(self, service: Service) -> Status:
        """Stop the target's service so that it stays stopped, and return its status."""
        if self._may_block:
            activation.block()

        # Triggers are the units that can start the service, such as its sockets and timers. Their stop is queued first,
        # and is waited for only after the services have stopped.
        triggers = activation.triggers_of(self._services()) if self.host.has_systemd and self.record.dependents else []
        systemd.stop_units(triggers, wait=False)  # A unit whose stop is queued starts nothing.
        for sibling in self._siblings():
            self.host.services.stop(replace(service, name=sibling.name))
        status = self.host.services.stop(service)
        systemd.stop_units(triggers, wait=True)
        self._report_killed(service)
        return status

    def _report_killed(self, service: Service) -> None:
        """Report the units that stopped together with the service, if systemd had to kill them."""
        stopped_directly = {systemd.unit_name(member) for member in self._services()}
        names = [name for name in self.record.dependents if name not in stopped_directly]
        if self.host.has_systemd:
            for description in systemd.killed_at_stop(names):
                service.on_kill(description)

    def closed_sockets(self) -> list[str]:
        """Return the sockets that must listen again. systemd refuses to start one while its service runs."""
        return activation.closed_sockets(self._services(), self.record.dependents) if self.host.has_systemd else []

    def start(self, service: Service) -> None:
        """Start the sockets, the target's service, and the services that share its program."""
        if self._may_block:
            activation.unblock()
        if sockets := self.closed_sockets():
            for member in self._services():  # A service that has hit its start limit would make its socket fail again.
                self.host.services.forget(member)
            systemd.start_units(sockets)
        for sibling in self.sharing():  # Members of one cluster may wait for each other.
            self.host.services.launch(sibling)
        self.host.services.start(service)
        for sibling in self.sharing():
            # Its start was only queued above. This call waits for it, within the time limit of the target's service.
            if self.host.services.status(sibling).starting:
                self.host.services.start(replace(service, name=sibling.name))

    def start_rest(self) -> None:
        """Start the other units that the stop took down. The service's own result does not depend on them."""
        self._launch(without={systemd.unit_name(service) for service in self.sharing()})

    def finish(self, *, has_failed: bool) -> None:
        """Leave nothing blocked, and after a failed rollback start what can be started. This raises no error."""
        try:
            if self._may_block:
                activation.end_blocking(self.host.services)
        except (UnavailableError, OSError) as error:
            keadm_log.warning("the start condition cannot be removed: %s", error)
        if has_failed:
            self._launch(without=set())

    def _launch(self, without: set[str]) -> None:
        """Queue the start of the recorded dependent units, except those in `without`."""
        if names := tuple(name for name in self.record.dependents if name not in without):
            try:
                self.host.services.launch_units(names)
            except UnavailableError as error:
                keadm_log.warning("the dependent units cannot be started: %s", error)
