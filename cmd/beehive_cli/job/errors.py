"""Turn the API server's error responses into messages that tell an operator what to do."""

from beehive.api.objects.kinds import UPGRADES, JobKind
from beehive.errors import BeehiveError, RejectedError, UnavailableError
from modules.clients.kube.responses import Reply, error_message, status_of


def error_for(reply: Reply, verb: str, subject: str, where: str, kind: JobKind = UPGRADES) -> BeehiveError:
    """Return the error for a failed request. `subject` is the job's name or the kind that was listed."""
    status = status_of(reply.body)
    if reply.status == 401:
        return RejectedError(f"{where} rejected these credentials. Log in again, or use others with --kubeconfig FILE.")
    if reply.status == 403 and "forbidden" in error_message(reply):
        return RejectedError(
            f"{_capital(error_message(reply))}. Ask the cluster administrator for this permission, "
            "or try --context NAME."
        )
    # For a missing object, the reason is NotFound. Any other 404, or one for a new object, means a missing CRD.
    if reply.status == 404 and (status.reason != "NotFound" or verb == "create"):
        advice = "" if kind.work else ": Beehive is not installed there. `beehive doctor` says how to install it"
        return RejectedError(
            f"{where} has no {kind.name}s{advice}. To install the CRD, run: {kind.crd_command} | kubectl apply -f -"
        )
    if reply.status == 404:
        return RejectedError(f"There is no job {subject}. To list the jobs, run: beehive job list")
    if reply.status == 409 and verb == "create":
        return RejectedError(f"Job {subject} already exists. To inspect it, run: beehive job describe {subject}")
    if reply.status in (429, 503, 504):
        return UnavailableError(f"{where} is too busy to respond for the moment ({error_message(reply)})")
    return RejectedError(_invalid(reply, subject) or f"{where} refused to {verb} {subject}: {error_message(reply)}")


def _invalid(reply: Reply, name: str) -> str | None:
    """List the causes of a 422 response, one per line. Return None if there are none."""
    details = status_of(reply.body).details
    causes = details.causes if details else None
    if reply.status != 422 or not causes:
        return None
    lines = (f"* {cause.field}: {cause.message}" if cause.field else f"* {cause.message}" for cause in causes)
    return "\n".join((f"Job {name or '(new)'} is invalid:", *lines))


def problems_text(name: str, problems: list[str]) -> str:
    """Format problems from local validation in the same way as the API server's."""
    return "\n".join((f"Job {name or '(new)'} is invalid:", *(f"* {problem}" for problem in problems)))


def _capital(text: str) -> str:
    return text[:1].upper() + text[1:]
