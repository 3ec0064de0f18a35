"""Probe etcd without the API server, for `beehive etcd status`."""

import os

import anyio
import msgspec

from beehive.errors import RejectedError
from modules.etcdmanager.config import Config, checked
from modules.etcdmanager.decide.learners import LearnerLimits
from modules.etcdmanager.decide.members import Memory, evaluate
from modules.etcdmanager.decide.voter_checks import COUNTING
from modules.etcdmanager.distributions import DISTRIBUTIONS, LOCAL_ENDPOINT
from modules.etcdmanager.probe.client import EtcdClient
from modules.etcdmanager.publish.report import Report, ReportContext, report

_replace = msgspec.structs.replace
_MAX_COUNTING = 30.0
"""The longest time for which heartbeats are counted, in seconds."""
_PAUSE = 0.5
"""Seconds between two probes."""


def with_local_defaults(config: Config) -> Config:
    """Fill in the endpoint and certificates of the server that this runs on.

    Raise RejectedError if this host is no server, and the settings name no endpoints.
    """
    needs_ca = not config.ca_file and not all(url.startswith("http://") for url in config.endpoints)
    if config.endpoints and not needs_ca:
        return config
    for name, distribution in DISTRIBUTIONS.items():
        ca = f"{distribution.certificates}/{distribution.ca}"
        client = f"{distribution.certificates}/{distribution.client}"
        if os.access(ca, os.R_OK):
            return _replace(
                config,
                distribution=config.distribution or name,
                endpoints=config.endpoints or (LOCAL_ENDPOINT,),
                ca_file=config.ca_file or ca,
                cert_file=config.cert_file or f"{client}.crt",
                key_file=config.key_file or f"{client}.key",
            )
    if config.endpoints:
        return config
    raise RejectedError(
        "This host has no readable etcd certificates of K3s, RKE2 or kubeadm. Run the command as root on a server, or "
        "give --endpoints, --cacert, --cert and --key."
    )


async def probe_once(config: Config, now: float) -> Report:
    """Return a report that names no Nodes. Raise UnavailableError if no endpoint responds."""
    etcd = EtcdClient(checked(config))
    began = anyio.current_time()
    try:
        latest = await _probe(etcd, config, now)
        while COUNTING in latest.may_go_down and anyio.current_time() < began + _MAX_COUNTING:
            await anyio.sleep(_PAUSE)
            latest = await _probe(etcd, config, now + anyio.current_time() - began)
    finally:
        await etcd.close()
    rows = tuple(_replace(row, node="-") for row in latest.members)
    return _replace(latest, members=rows, nodes=(), critical_nodes=())


async def _probe(etcd: EtcdClient, config: Config, now: float) -> Report:
    observed = (await etcd.probe_cluster({}, frozenset(), frozenset())).observed
    # The Nodes are unknown, so each member stands for its own Node and none counts as an orphan.
    observed = _replace(observed, nodes={member.name: member.name for member in observed.members if member.name})
    limits = LearnerLimits(managed=False)
    context = ReportContext(now, "this command", period=float(config.period), limits=limits)
    return report(observed, evaluate(observed, Memory(), now, limits), context)
