"""keadm's record and request as they are stored, with the fields of all kinds side by side.

Since 0.4.0 the source has no such types. These are derived from the types in memory, so that the samples cover every
field, and they reread a value with the source's own translation.
"""

import msgspec
from msgspec.structs import replace

from modules.upgrader.attempt import record, request
from modules.upgrader.attempt.request import plan_of
from modules.upgrader.attempt.stored import decode_stored, flatten
from modules.upgrader.kinds.configuration.plan import ConfigPlan, ConfigSection, config_of
from modules.upgrader.kinds.reboot.workflow import RebootSection
from modules.upgrader.versions.section import VersionSection

_WORK = {"config": ConfigPlan | None, "reboot": bool}
_FLAGS = {"event": str, "turned": bool, "as_upgrade": bool, "for_restore": bool}
_ONLY_IN_MEMORY = ("work", "details", "sections", "operation", "odd_flags", "keeps_data")
_SECTIONS = (VersionSection, ConfigSection, RebootSection)
if hasattr(record, "Operation"):
    from modules.upgrader.attempt import stopping

    _SECTIONS += tuple(getattr(stopping, name) for name in ("StopSection", "PodSection") if hasattr(stopping, name))
else:  # This file also runs with the sources of 0.4.0 and 0.5.0, whose plans have the flags themselves.
    _FLAGS = {}


def _as_stored(in_memory, *sections, **others):
    def reread(data):
        read = decode_stored(data, in_memory)
        for section in sections:
            typed = read.with_section(section).sections  # keadm itself adds no fields of another kind's section.
            read = replace(read, sections={name: typed[name] for name in read.sections})
        if getattr(read, "details", None):
            read = replace(read, details=config_of(plan_of(read)))
        return flatten(read)

    types = {field.encode_name: field.type for one in (in_memory, *sections) for field in msgspec.structs.fields(one)}
    fields = [one for one in (types | others).items() if one[0] not in _ONLY_IN_MEMORY]
    return msgspec.defstruct(in_memory.__name__, fields, namespace={"reread": staticmethod(reread)})


_Plan = _as_stored(record.Plan, **_WORK, **_FLAGS)
Record = _as_stored(record.Record, *_SECTIONS, order=_Plan, fallback=_as_stored(record.Fallback, first=_Plan) | None)
# Up to 0.5.0, the class is named `Request`.
Request = _as_stored(getattr(request, "AttemptRequest", None) or request.Request, **_WORK)
