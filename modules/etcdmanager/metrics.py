"""The Prometheus gauges that are computed from an evaluation."""

from beehive.module_metrics import GAUGE, Metric
from modules.etcdmanager.decide.learners import lag
from modules.etcdmanager.decide.members import Evaluation, mismatches
from modules.etcdmanager.decide.quorum import orphans
from modules.etcdmanager.decide.voter_checks import certificates
from modules.etcdmanager.probe.snapshot import ClusterSnapshot, alarms, quota_of
from modules.etcdmanager.publish.report import is_healthy

_EXPIRY = "etcd_certificate_expiry_timestamp_seconds"
_HELP = {
    "etcd_healthy": "1 while this observer finds nothing for which `beehive etcd status` would fail",
    "etcd_voters": "Voters in the member list",
    "etcd_voters_living": "Voters that responded in the last probe cycle",
    "etcd_voters_doubtful": "Voters that do not count for the quorum gate because of their lag, data or connections",
    _EXPIRY: "Unix time at which the first certificate of a voter, of their CA or of this observer expires",
    "etcd_voters_needed": "Voters that a quorum needs",
    "etcd_learners": "Learners in the member list",
    "etcd_members_unhealthy": "Voters and learners that did not respond in the last probe cycle",
    "etcd_learner_lag_entries": "Log entries by which the slowest learner lags behind the leader",
    "etcd_learner_idle_seconds": "Longest time for which a learner has made no progress",
    "etcd_ghosts": "Orphan members, which no Node claims",
    "etcd_membership_mismatches": "Nodes whose member contradicts the member list, or shares its name with another",
    "etcd_quota_used_ratio": "The largest share of its quota that a member's database uses, if a quota is known",
    "etcd_alarms": "Active alarms",
    "etcd_has_quorum": "1 while a majority of the voters responds and agrees on a leader",
    "etcd_may_add_member": "1 while a member may be added",
    "etcd_critical_nodes": "Nodes whose loss would break the quorum",
    "etcd_term": "The Raft term",
    "etcd_last_success_timestamp_seconds": "Unix time of the last successful probe cycle",
}
METRICS = {name: Metric(f"beehive_{name}", GAUGE, text) for name, text in _HELP.items()}
"""The gauges, keyed as in the result of `gauge_values`. Every process that has endpoints exports them."""
ALL = tuple(METRICS.values())


def gauge_values(observed: ClusterSnapshot, evaluation: Evaluation, now: float) -> dict[str, float]:
    """Return the gauge values of one cycle. Times are in seconds."""
    learners = [member for member in observed.members if member.is_learner]
    lags = [entries for learner in learners if (entries := lag(learner, observed, evaluation.facts)) is not None]
    first = min(certificates(observed).values(), default=None)
    used = [
        observed.probes[member.id].db_size / quota
        for member in observed.members
        if (quota := quota_of(member, observed))
    ]
    return {
        **({"etcd_quota_used_ratio": max(used)} if used else {}),
        **({_EXPIRY: first.ends} if first else {}),
        "etcd_healthy": float(is_healthy(observed, evaluation)),
        "etcd_voters_doubtful": len(evaluation.findings),
        "etcd_voters": evaluation.quorum.voters,
        "etcd_voters_living": evaluation.quorum.responding,
        "etcd_voters_needed": evaluation.quorum.needed,
        "etcd_learners": len(learners),
        "etcd_members_unhealthy": len(observed.members) - len(evaluation.facts.alive),
        "etcd_learner_lag_entries": max(lags, default=0),
        "etcd_learner_idle_seconds": max(
            (now - clock.since for clock in evaluation.memory.clocks.values()), default=0.0
        ),
        "etcd_ghosts": len(orphans(observed)),
        "etcd_membership_mismatches": len(mismatches(evaluation)),
        "etcd_alarms": len(alarms(observed)),
        "etcd_has_quorum": float(evaluation.facts.has_quorum),
        "etcd_may_add_member": float(not evaluation.quorum.why_not_add),
        "etcd_critical_nodes": len(evaluation.quorum.critical),
        "etcd_term": evaluation.facts.term,
        "etcd_last_success_timestamp_seconds": now,
    }


def without_nodes(values: dict[str, float]) -> dict[str, float]:
    """Return the values that are meaningful before the Nodes have been listed."""
    by_node = ("etcd_healthy", "etcd_ghosts", "etcd_critical_nodes", "etcd_membership_mismatches")
    return {name: value for name, value in values.items() if name not in by_node}


def unreachable_values(before: dict[str, float], now: float) -> dict[str, float]:
    """Return the gauge values of a cycle in which no endpoint responded. `before` holds those of the previous one."""
    kept = ("etcd_voters", "etcd_voters_needed", "etcd_last_success_timestamp_seconds", _EXPIRY)
    return {
        "etcd_last_success_timestamp_seconds": now,  # without any success, the age counts from the first attempt
        **{name: before[name] for name in kept if name in before},
        **dict.fromkeys(("etcd_voters_living", "etcd_has_quorum", "etcd_may_add_member"), 0.0),
    }
