"""Find the version that a node must get before the rollout's own, because `spec.via` lets no node skip it."""

from beehive.api.objects.noderollout import NodeRollout, ProvedImage
from beehive.api.objects.nodeupgradejob import NodeUpgradeJobSpec
from beehive.api.objects.rollout_revisions import release_id
from beehive.api.values.version import canonical, is_newer
from beehive.api.values.version_range import release_order
from modules.rules import skew


class Via:
    """The entries of `spec.via` that come before the template's version."""

    def __init__(self, rollout: NodeRollout) -> None:
        releases = rollout.status.releases
        earlier = (entry for entry in rollout.spec.via or () if is_newer(rollout.spec.template.version, entry))
        self.entries = tuple(sorted(map(canonical, earlier), key=release_order))
        self.proved = (releases.proved if releases else None) or ()
        self._images = (releases.via_images if releases else None) or ()

    def last_before(self, version: str) -> str:
        """Return the entry that a node must have reached before it gets this version, or an empty string."""
        return next((entry for entry in reversed(self.entries) if is_newer(version, entry)), "")

    def image_of(self, template: NodeUpgradeJobSpec) -> ProvedImage:
        """Return the content with which the entry in this template was proved, as far as that is known."""
        release = release_id(template)
        return next((image for image in self._images if image.release == release), ProvedImage(release=release))

    def next_entry(self, version: str) -> str | None:
        """Return the first entry that a node with this version has yet to get, or None if it has passed them all."""
        return next((entry for entry in self.entries if is_newer(entry, version)), None)

    def explain_unproved(self, version: str) -> str | None:
        """Say why a node with this version cannot go on, if its next entry has never passed the stages."""
        entry = self.next_entry(version)
        if entry is None or entry in self.proved:
            return None
        return f"it must get {entry} first, which this rollout has not proved; upgrade it to that with a job"

    def suggest_entry(self, version: str) -> str:
        """Say what to add to `spec.via`, so that a node with this version of Kubernetes gets the next minor version."""
        major, minor = skew.minor_of(version) or (0, 0)
        fitting = [entry for entry in self.proved if skew.minor_of(entry) == (major, minor + 1)]
        return f"add {fitting[-1] if fitting else 'such a version'} to spec.via"
