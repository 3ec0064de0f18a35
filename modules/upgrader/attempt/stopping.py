"""Decides how long a service may take to stop, and deals with the processes that outlive its stop.

A healthy version may finish saving. Before a restore, the workers of a failed release are killed if they could touch
what is restored. No other process is ever killed, and whatever is killed or left is reported in a remark.

A release is the version that an attempt puts in place. A process belongs to it if the process, and its ancestors in the
service's unit, started after the recorded `release_began`. `layout.is_own` holds for a user's own service, which no
preset describes.
"""

import contextlib
from collections.abc import Sequence
from functools import cached_property

from msgspec import Struct
from msgspec.structs import replace

from beehive.api.objects.remarks.codes import RemarkCode
from beehive.errors import RejectedError
from modules.clients.linux import procfs
from modules.clients.linux.kill import kill_processes
from modules.clients.linux.procfs import FileSet, Process
from modules.upgrader.attempt.change import MANUAL_LIMIT
from modules.upgrader.attempt.executor import Part
from modules.upgrader.attempt.phases import UNDO, Phase
from modules.upgrader.attempt.record import Record, all_records
from modules.upgrader.host.backups import covered
from modules.upgrader.host.names import keadm_log
from modules.upgrader.host.services import systemd
from modules.upgrader.host.services.process import ProcessServices, boot_id
from modules.upgrader.host.services.service import Service


class StopSection(Struct, frozen=True):
    """The part of the record that concerns the service's processes."""

    healthy_run: str = ""
    """The `Status.run` that was seen healthy before the stop, or empty if there was none."""
    release_began: float = 0.0
    """From when on new processes belong to the release that the attempt last put in place, in seconds since a boot."""
    release_boot: str = ""
    """The ID of that boot, or empty if no release has been put in place."""


def with_release_start(record: Record, earlier: Record) -> Record:
    """Return a new record that knows which processes belong to the release that `earlier` has installed."""
    section = earlier.section(StopSection)
    return record.with_section(StopSection, release_began=section.release_began, release_boot=section.release_boot)


class Stopping(Part):
    """The stops of one attempt."""

    def service(self) -> Service:
        """Return the target's service, with the bounds on its start and its stop."""
        timeout = self.plan.timeout
        return replace(
            self.host.service,
            limit=timeout or MANUAL_LIMIT,
            limit_name="the job's timeoutSeconds" if timeout else "keadm's limit without a job",
            may_finish=self._stops_healthy_version(),
            on_kill=self.note_kill,
        )

    def note_healthy_run(self) -> None:
        """Record the service's current run if it is healthy, so that a rollback also gives it time to stop."""
        run = self.host.status().run if self.record.was_healthy else ""
        self.record = self.record.with_section(StopSection, healthy_run=run)

    def note_kill(self, description: str) -> None:
        """Record that a service was killed because it did not stop in time."""
        self.remark(RemarkCode.KILLED_AT_STOP, [description])

    def begin_release(self) -> None:
        """Record that the processes which start from now on belong to the release that is put in place next."""
        self.record = self.record.with_section(StopSection, release_began=procfs.now(), release_boot=boot_id())

    def clear_for_restore(self) -> None:
        """Kill the failed release's processes that use the target's files, and name any other that holds its data.

        This raises no error, because nothing may keep the failed release in place.
        """
        if not (self.plan.changes_program and self._has_processes):
            return
        try:
            program, data = self._target_files()
            if self.layout.is_own:  # The containers in a preset's unit must live on.
                self._kill_workers((program, data))
            self._remark_on(RemarkCode.FILES_IN_USE, self._users_of(program, data))
        except (RejectedError, OSError) as error:
            keadm_log.warning("the processes that use the target's files cannot be listed: %s", error)

    def report_leftovers(self) -> None:
        """Name the processes in the service's unit that are older than the release which now runs."""
        began = self._release_began(self.record)
        if not (self.layout.is_own and self._has_processes) or began is None:
            return
        with contextlib.suppress(OSError):
            members = self._members()
            older = [process for process in members if _is_older(process, members, began)]
            # If the main process is among the older ones, the service never stopped and nothing is left over.
            if older and self.host.status().pid not in {process.pid for process in older}:
                named = [name for remark in self.record.remarks_with(RemarkCode.FILES_IN_USE) for name in remark.items]
                self._remark_on(
                    RemarkCode.LEFT_RUNNING, [process for process in older if process.describe() not in named]
                )

    def _stops_healthy_version(self) -> bool:
        """Return whether the next stop ends the version that was healthy, which may take time to save its data."""
        record = self.record
        if not record.was_healthy:
            return False

        # The healthy version is still in place on the way forward, and before a requested rollback has replaced
        # anything.
        is_first_stop_of_rollback = self.plan.is_rollback and not record.section(StopSection).release_boot
        if record.phase not in UNDO or is_first_stop_of_rollback:
            return True

        # Later in a rollback, it is the one being stopped only if its run has never ended.
        healthy_run = record.section(StopSection).healthy_run
        return record.phase is Phase.UNDO_STOP and bool(healthy_run) and self.host.status().run == healthy_run

    @property
    def _has_processes(self) -> bool:
        """Return whether the service can have processes. Early in the boot, no service has run yet."""
        return self.host.has_systemd or isinstance(self.host.services, ProcessServices)

    def _members(self) -> list[Process]:
        """Return the processes of the target's service and of those that share its program."""
        if isinstance(self.host.services, ProcessServices):
            return self.host.services.processes(self.host.service)
        services = (self.host.service, *map(Service, self.layout.also_restart))
        return procfs.in_units({systemd.unit_name(service) for service in services})

    def _target_files(self) -> tuple[FileSet, FileSet]:
        """Return the target's program, and its data and settings."""
        layout = self.layout
        program = FileSet([layout.link.parent if layout.link else layout.directory or layout.executable])
        data = FileSet(layout.below(path) for _, path in covered.named_paths(self.host.config.target))
        with contextlib.suppress(RejectedError, OSError):  # The paths alone still identify most workers.
            for path, role, status in covered.contents(layout, covered.disk_of(layout)):
                file_set = data if role in covered.NAMED else program
                file_set.add(path, status)
        return program, data

    def _kill_workers(self, files: Sequence[FileSet]) -> None:
        began = self._failed_release_began
        if began is None:
            return

        def find_workers() -> list[Process]:
            members = self._members()
            of_release = (process for process in members if not _is_older(process, members, began))
            return [process for process in of_release if any(part.is_used_by(process.pid) for part in files)]

        killed = kill_processes(find_workers)
        self._remark_on(RemarkCode.WORKERS_KILLED, killed)

    def _users_of(self, program: FileSet, data: FileSet) -> list[Process]:
        """Return the processes that hold the data, and those of the service that could open it at any time."""
        members = self._members() if self.layout.is_own else []
        workers = [process for process in members if program.is_used_by(process.pid) or data.is_used_by(process.pid)]
        others = [process for process in procfs.other_processes() if data.is_held_by(process.pid)]
        return list(dict.fromkeys((*workers, *others)))

    @cached_property
    def _failed_release_began(self) -> float | None:
        """When the release that is rolled back began, or None if it has not failed or its processes are unknown."""
        began = self._release_began(self.record)
        if began is not None:
            return began
        if not self.plan.is_rollback or self.record.was_healthy:
            return None
        # The failed release was installed before this requested rollback, by the last attempt that changed the host.
        starts = [self._release_began(record) for record in all_records(self.layout).values()]
        return max((start for start in starts if start is not None), default=0.0)

    def _release_began(self, record: Record) -> float | None:
        """Return when the attempt put its release in place, in seconds since this boot.

        The result is 0 if that was in an earlier boot, and None if no release was put in place.
        """
        section = record.section(StopSection)
        if not section.release_boot:
            return None
        return section.release_began if section.release_boot == boot_id() else 0.0

    def _remark_on(self, code: RemarkCode, processes: Sequence[Process]) -> None:
        self.remark(code, [process.describe() for process in processes])


def _is_older(process: Process, members: Sequence[Process], began: float) -> bool:
    """Return whether the process, or one of its ancestors among the members, started before that time."""
    return procfs.origin_of(process, {member.pid: member for member in members}).started < began
