"""Installs the files of a release other than its program, and keeps the record of them."""

import os
from pathlib import Path

from msgspec.structs import replace

from beehive.api.objects.remarks.codes import RemarkCode
from beehive.errors import RejectedError
from modules.clients.file_digests import digest_of
from modules.upgrader.attempt.executor import Attempt, Part
from modules.upgrader.attempt.phases import Observed, Phase
from modules.upgrader.host.application import records, remarks
from modules.upgrader.host.application.carrying import Carrier
from modules.upgrader.host.application.contents import stamp_of, status_of
from modules.upgrader.host.application.permissions import give_all
from modules.upgrader.host.application.records import ReleaseRecord, TreeRecord
from modules.upgrader.host.application.replacement import Replacement
from modules.upgrader.host.application.survey import Survey, survey_all
from modules.upgrader.host.application.trees import Tree, places_of, trees_of
from modules.upgrader.host.backups.covered import disk_of
from modules.upgrader.host.pathset.aside import Aside
from modules.upgrader.host.program.companions import Companions
from modules.upgrader.host.program.tree import combined
from modules.upgrader.staging.stager import load_extracted
from modules.upgrader.versions.section import VersionSection


class ReleaseFiles(Part):
    """The target's trees during one attempt. The methods raise RejectedError or OSError."""

    def __init__(self, attempt: Attempt) -> None:
        super().__init__(attempt)
        self._companions = Companions(self.files, self.layout, self.plan.to_version)
        self._next = self.layout.releases / records.NEXT
        self._surveys: list[Survey] = []
        self._prepared: dict[str, Replacement] = {}
        self._digest = ""
        """The digest of the staged files."""

    def _trees(self) -> list[Tree]:
        return trees_of(self.layout, disk_of(self.layout)) if places_of(self.layout) else []

    def _replacements(self) -> dict[str, Replacement]:
        is_resumed = bool(self.record.section(VersionSection).companions)
        places = (place for place in places_of(self.layout) if place != self.layout.link)
        trees = (tree for place in places if not (tree := Tree(self.layout, disk_of(self.layout), place)).only)
        return {tree.key: Replacement(self.files, tree, is_resumed=is_resumed) for tree in trees}

    def observe(self) -> Observed:
        """Say which release's files are installed. A mixture is neither."""
        if any(replacement.pending_renames() for replacement in self._replacements().values()):
            return Observed(old=False, new=False)
        old, new = self.record.section(VersionSection).companions
        state = self._state()
        return Observed(old=state == old, new=state == new and status_of(str(self._next)) is None)

    def _state(self) -> str:
        single_files = (digest_of(tree.at(tree.only)) for tree in self._trees() if tree.only)
        return combined((records.installed_digest(self.layout), *single_files))

    @property
    def may_have_edits(self) -> bool:
        """Whether a file of the release may have been changed on this host. A restarted keadm cannot tell."""
        return not self._surveys or any(survey.may_have_edits() for survey in self._surveys)

    # ---- While the service runs -------------------------------------------------------------------------------------

    def check(self) -> None:
        """Compare the trees with the staged release, which must be intact."""
        self._digest = self.plan.new_digest
        if self.layout.companions or self.layout.directory:
            staged = load_extracted(self.layout, self.plan.to_version)
            if staged is None:
                raise RejectedError("the staged companions are not those that were checked; start the upgrade again")
            self._digest = combined((staged.program, *staged.companions.values()))
        if places_of(self.layout):
            self._surveys = survey_all(self.layout, disk_of(self.layout), self.plan.from_version, self.plan.to_version)

    def prepare(self) -> None:
        """Copy the release next to its places. The backup must exist."""
        if not self._surveys:
            return
        self._prepared = self._replacements()
        for survey in self._surveys:
            if replacement := self._prepared.get(survey.tree.key):
                replacement.prepare(survey, self.host.service_account())
        self._companions.prepare()
        self._write_records()

    def catch_up(self, *, quickly: bool = False) -> None:
        """Survey the trees again if the service, a hook or the user has changed them since."""
        outdated = [survey for survey in self._surveys if not survey.is_current(quickly=quickly)]
        for survey in outdated:
            survey.run()
        if outdated:
            self._write_records()

    def _write_records(self) -> None:
        """Keep the doubtful files, give the backup the record of what was found, and prepare that of the release."""
        plan = self.plan
        surveys = self._surveys
        for survey in surveys:
            self._keep(survey.tree, {path: Path(survey.tree.at(path)) for path in survey.overwritten})
            if replacement := self._prepared.get(survey.tree.key):
                replacement.give_permissions(survey)
        found = {survey.tree.key: replace(survey.found, stamps={}) for survey in surveys}
        old = ReleaseRecord(plan.from_version, found, records.installed_digest(self.layout))
        records.save(self.files, self.layout.backup(plan.from_version) / records.IN_BACKUP, old)
        new = {survey.tree.key: self._stamped(survey) for survey in surveys}
        records.save(self.files, self._next, ReleaseRecord(plan.to_version, new, self._digest))
        single_files = (
            digest_of(survey.tree.at(survey.tree.only)) if survey.staying else survey.new[survey.tree.only]
            for survey in surveys
            if survey.tree.only
        )
        self.record = self.record.with_section(
            VersionSection,
            companions=(self._state(), combined((self._digest, *single_files))),
        )
        named = remarks.describe((survey.tree, survey.findings()) for survey in surveys)
        self.record = self.record.with_remarks(*named, replacing=remarks.ON_TREES)

    def _stamped(self, survey: Survey) -> TreeRecord:
        """Return a tree's next record with the stamps of the prepared copies, which only root can have written."""
        record = survey.next_record()
        if replacement := self._prepared.get(survey.tree.key):
            for path, content in survey.new.items():
                if content == record.contents.get(path) and (status := status_of(f"{replacement.new}/{path}")):
                    record.stamps[path] = stamp_of(status)
        return record

    def _keep(self, tree: Tree, places: dict[str, Path]) -> None:
        """Copy outgoing files that may hold something of the user's to a directory that is never pruned."""
        if not places:
            return
        directory = self.layout.aside / f"found-{self.layout.backup(self.plan.from_version).name}"
        aside = Aside(self.files, directory, self.host.config.limits.reserve_bytes)
        for path, place in places.items():
            with self.files.pinned(place) as pinned:
                aside.keep(pinned, f"{tree.top}/{path}", by_copy=True)
        aside.sync()
        if aside.is_incomplete:
            raise RejectedError(f"{directory} has no room for the files that the release overwrites; free some space")
        self.record = self.record.with_section(VersionSection, found=directory.name)

    # ---- While it is stopped ----------------------------------------------------------------------------------------

    def make_ready(self) -> None:
        """Bring what was prepared up to date, or prepare it again if keadm has been restarted since."""
        before = self.record
        if self._surveys:
            self.catch_up(quickly=True)
        elif places_of(self.layout):
            self._remove_copies()
            self.check()
            self.prepare()
        if self.record != before:
            self.attempt.save()

    def swap(self) -> None:
        """Put the prepared files in place, durably. The program, and with it `link`, has been replaced already."""
        if not self._surveys:
            return
        for survey in self._surveys:
            if survey.tree.is_linked:
                self._carry(survey)
            elif not survey.tree.only:
                self._prepared[survey.tree.key].record_renames(survey)
            elif not survey.staying:
                self._companions.swap(survey.tree.key)
        records.commit_next(self.files, self.layout)
        for replacement in self._prepared.values():
            replacement.make_renames()
        if self.layout.companions and not self.observe().new:
            raise RejectedError("the installed companions are not those that were checked")

    def _carry(self, survey: Survey) -> None:
        assert self.layout.link
        top = survey.tree.disk.real(self.layout.origin(self.layout.link))
        if top == survey.tree.top:
            return
        carrier = Carrier(self.files, survey.tree, top)
        give_all(self.files, Path(survey.tree.disk.at(top)), survey.permissions, survey.new)
        carrier.adopt_directories(survey.shared_directories())  # A secret must never be in a more open directory.
        for path in sorted(survey.withheld):
            carrier.remove(path)
        carrier.carry((*survey.staying, *survey.carried))
        if survey.staying or survey.carried or survey.withheld:
            self.record = replace(self.record, plan=replace(self.plan, new_digest=self.host.program.digest()))
        carrier.note_left(self.plan.old_digest)

    def note_work_of_hooks(self) -> None:
        """Record what `afterInstall` hooks have made of the release's files, so that it does not count as an edit."""
        if self.record.phase is not Phase.START or not self.host.config.target.hooks.after_install:
            return
        file = self.layout.releases / records.INSTALLED
        record = records.load(file)
        if record and record.version == self.plan.to_version:
            for tree in self._trees():
                if of_tree := record.trees.get(tree.key):
                    of_tree.adjusted.update(dict(of_tree.differences(tree)))
            records.save(self.files, file, record)

    # ---- Afterwards -------------------------------------------------------------------------------------------------

    def take_back(self, *, is_unused: bool) -> None:
        """Reverse an unfinished swap, so that every file of the user is in its place."""
        for replacement in self._replacements().values():
            replacement.take_back(is_unused=is_unused)

    def release(self) -> None:
        """Remove what `prepare` and `swap` have left, but keep an outgoing file that was written during the stop."""
        for survey in self._surveys:
            replacement = self._prepared.get(survey.tree.key)
            if replacement and (late := dict(replacement.late_edits(survey))):
                self._keep(survey.tree, late)
                named = remarks.describe([(survey.tree, {RemarkCode.EDITS_REPLACED: list(late)})])
                self.record = self.record.with_remarks(*named)
        self._surveys = []
        self._remove_copies()
        if os.path.lexists(self._next):
            self.files.discard(self._next)

    def _remove_copies(self) -> None:
        for replacement in self._replacements().values():
            replacement.clean_up()
        self._companions.release()
