"""The remarks that a host adds to the message of a step, and that an operator must see even if the step succeeds.

A message separates its remarks with semicolons. Each is known by its first words, which are part of the wire protocol.
"""

IGNORED_PROBES = "ignored probes that already failed before: "
"""The prefix of the remark in which the agents of all releases name the probes that did not verify a change."""
UNVERIFIED_TARGETS = "did not verify targets that were not healthy before: "
"""The prefix of the remark in which an agent names the targets that it did not wait for after a reboot."""
NO_BACKUP = "no backup was made of "
NOT_BACKED_UP = "not found, so not backed up: "
NOT_RESTORED = "not in the backup, so not restored: "
LEFT_BEHIND = "not part of "
NOT_ALL_KEPT = "the disk was too full to keep all replaced files"
SETTINGS_NOT_SAVED = "later settings could not be saved, and may be undone: "
SETTINGS_UNDONE = "undid later settings, because the rollback failed with them: "
NO_LONGER_NAMED = "no longer part of the target, so not restored: "
NEW_VOLUME = "mounted since the backup, so left as it is: "
WILL_BE_REFUSED = "the rollback will be incomplete: "
NOT_FOLLOWED = "a user's symlink to another user's files, so not followed: "
COPIED_FROM_MEMORY = "kept in memory, but copied to the disk by the backup: "
RUNS_AS_ROOT = "runs as root, but another user can change it: "
KILLED_AT_STOP = "killed before it had stopped: "
WORKERS_KILLED = "killed workers of the failed release: "
FILES_IN_USE = "could use the data during the restore: "
LEFT_RUNNING = "still running from before the stop: "
LEFT_OUT = "in the release, but not in the target, so not installed: "
EDITS_REPLACED = "changed on this host, and replaced by the release: "
TAKEN_FOR_OLD_RELEASE = "taken for files of the old release, and removed: "
KEPT_IN_DIRECTORY = "kept, although no release brought them: "
EDITS_KEPT = "changed on this host, and kept: "
EDITS_RESTORED = "restored as this host had them: "
KEPT_OUT = "left as yours, although the release differs: "
FOUND_KEPT = "of unknown origin, and kept: "
FOUND_REPLACED = "of unknown origin, and replaced: "
ONLY_IN_BACKUP = "missing, and only in the backup of "
NOT_AS_RELEASED = "no longer as in the release: "
PERMISSIONS_LOST = "permissions not carried over: "
PUT_BACK = "deleted on this host, and put back: "
REWOUND = "changed since the backup, and rewound as configuration: "
PODS_REWOUND = "EdgeCore's Pods are those of the backup, and may differ from the cluster's"
TWINS_REWOUND = "device twins were rewound"
VOLUMES_EMPTIED = "volumes emptied, so recreate "
PODS_FAILED = "failed since the restart: "
PODS_UNCHECKED = "Pods not checked for lost volumes: "
DATA_WARNINGS = (
    PODS_UNCHECKED,
    TWINS_REWOUND,
    VOLUMES_EMPTIED,
    PODS_FAILED,
    PODS_REWOUND,
    PERMISSIONS_LOST,
    PUT_BACK,
    REWOUND,
    KEPT_OUT,
    FOUND_REPLACED,
    ONLY_IN_BACKUP,
    NOT_AS_RELEASED,
    LEFT_OUT,
    EDITS_REPLACED,
    KILLED_AT_STOP,
    WORKERS_KILLED,
    FILES_IN_USE,
    LEFT_RUNNING,
    NO_BACKUP,
    NOT_BACKED_UP,
    NOT_RESTORED,
    LEFT_BEHIND,
    NOT_ALL_KEPT,
    SETTINGS_NOT_SAVED,
    SETTINGS_UNDONE,
    NO_LONGER_NAMED,
    NEW_VOLUME,
    WILL_BE_REFUSED,
    NOT_FOLLOWED,
    COPIED_FROM_MEMORY,
    RUNS_AS_ROOT,
)
REPLACED_FILES = "replaced files are in "


def find_remarks(message: str, *prefixes: str) -> list[str]:
    """Return the remarks of a message that begin with one of the prefixes."""
    return [remark for remark in message.split("; ") if remark.startswith(prefixes)]


def find_unverified(message: str) -> str:
    """Return the remark on ignored probes or unverified targets in a host's message, or an empty string."""
    _, prefix, rest = message.partition(UNVERIFIED_TARGETS if UNVERIFIED_TARGETS in message else IGNORED_PROBES)
    return prefix + rest.partition(";")[0]


def find_warnings(message: str) -> list[str]:
    """Return the remarks on what was not verified, saved or restored."""
    return [remark for remark in (find_unverified(message), *find_remarks(message, *DATA_WARNINGS)) if remark]
