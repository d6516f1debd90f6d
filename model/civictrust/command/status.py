"""`civictrust status`: show each process's health and the peers that it hears from.

Every process is asked directly, so a partitioned or starting node can report its own state.
"""

import time
from argparse import Namespace
from collections.abc import Iterator
from pathlib import Path

from ....properties.history import Value
from ....real.service.client import NoAnswerError, NoRouteError, SilentError
from ....real.service.host import SERVICE
from ..administration import UNFINISHED
from ..health import Mode
from ..keys import rotation_marker
from ..ledger import COMMANDS_VERSION, KeyUse
from .arguments import FAILED, GOOD, UNKNOWN
from .audit import LOG_LOST, find_missing_documents, find_unverifiable_documents
from .clocks import find_clock_problems, read_clocks
from .cluster import LOCAL, Client
from .epochs import describe_remedy
from .errors import BadInputError
from .installation import LOG, Cluster
from .output import count, show, table
from .revocations import find_lost, find_unknown, format_revoke_command, read_revocations

QUIET = 3.0
"""Seconds of silence after which a peer no longer counts as heard."""

STARTING = 120.0
"""Seconds after its start during which a connected but unresponsive program counts as starting instead of hung."""

ANCHORING = 30.0
"""Seconds that a document may wait for the transparency log."""

SHOWN = ("role", "mode", "term", "documents", "applied", "state_hash", "pending", "anchoring")

Facts = dict[str, Value]


SETTLING = 15.0
"""Seconds that `--settled` waits for problems to clear, for example after a restart."""


def run(options: Namespace) -> int:
    """Query every process and print the status table and any problems."""
    began = time.monotonic()
    while True:
        text, document, code = _collect_status(options)
        if code == GOOD or not options.settled or time.monotonic() - began > SETTLING:
            break
        time.sleep(0.2)
    show(options, document, text)
    return code


def _collect_status(options: Namespace) -> tuple[list[str], dict[str, object], int]:
    """Query every process once.  Return the output lines, the JSON document and the exit code."""
    client = Client(options)
    configured = client.cluster
    skipped = client.skip_non_members(keep_running=True)
    processes = client.request_from_each(SERVICE, log=True)
    nodes = {**client.request_from_each(("status",)), LOG: processes[LOG]}
    if not isinstance(processes[LOG], Exception):
        checkpoint = client.request_from_one(LOG, ("log-checkpoint",), timeout=LOCAL)
        nodes[LOG] = checkpoint if isinstance(checkpoint, Exception) else None
    reports: dict[str, Facts] = {}
    for name, service in processes.items():
        if isinstance(service, Exception):
            reports[name] = {"serves": False, "hung": isinstance(service, SilentError | NoAnswerError), "why": str(service)}
            reports[name]["unreachable"] = isinstance(service, NoRouteError)
            continue
        facts = reports[name] = {"serves": True, "hung": False, "unreachable": False, **_parse_status(service)}
        facts["heard"] = _parse_status(facts.get("heard"))
        status = nodes.get(name)
        if isinstance(status, NoAnswerError) and _get_number(facts, "seconds") > STARTING:
            facts.update(serves=False, hung=True, why=f"the process answers, but its program does not: {status}")
        elif isinstance(status, Exception):
            facts["mode"] = "starting"  # the process answers and its program does not yet
        elif status is not None:
            facts.update(_parse_status(status))
    missing = _list_missing_members(configured, reports)
    skipped = [name for name in skipped if name not in missing]
    problems = [*_find_cluster_problems(reports), *map(_describe_missing_member, missing), *_find_other_epochs(reports, client.epoch)]
    problems += [*_find_data_problems(reports), *_find_transparency_log_problems(client, reports)]
    problems += find_clock_problems(read_clocks(client))
    problems += _find_unfinished_rotation(client, reports)
    problems += _find_lost_revocations(client, reports, options.cluster)
    if not problems and not options.quick:
        problems += _audit_documents(client, reports, options.timeout)
    well = "all is well, but the stored documents were not read" if options.quick else "all is well"
    names = [*client.cluster.nodes]
    reachable = [name for name in names if reports[name]["serves"]]
    rows = [
        [name, *(_format_cell(reports[name], shown) for shown in SHOWN), " ".join(_list_responsive_peers(reports[name])) or "-"]
        for name in reachable
    ]
    heads = ["NODE", *(name.upper().replace("_", " ") for name in SHOWN), "HEARS"]
    notes = [f"{name} is not a member, and was not checked" for name in skipped]
    text = [*(table(heads, rows).split("\n") if rows else []), *notes, *(problems or [well])]
    document: dict[str, object] = {"well": not problems, "problems": problems, "processes": reports, "not_members": skipped}
    return text, document, GOOD if not problems else FAILED if reachable else UNKNOWN


def _parse_status(answer: Value) -> Facts:
    """Convert a reply of (name, value) pairs to a dictionary, ignoring malformed items."""
    pairs = answer if isinstance(answer, tuple) else ()
    return {str(pair[0]): pair[1] for pair in pairs if isinstance(pair, tuple) and len(pair) == 2}


def _get_number(facts: Facts, name: str) -> float:
    value = facts.get(name)
    return value if isinstance(value, int | float) else 0


def _find_leader(reports: dict[str, Facts]) -> str | None:
    """Return the node that leads in the highest epoch and term."""
    leaders = [name for name, facts in reports.items() if facts.get("role") == "leader"]
    return max(leaders, key=lambda name: (_get_number(reports[name], "epoch"), _get_number(reports[name], "term")), default=None)


def _format_cell(facts: Facts, name: str) -> str:
    value = facts.get(name)
    return "-" if value is None else str(value)


def _list_responsive_peers(facts: Facts) -> list[str]:
    """Return the peers that a process has heard from in the last `QUIET` seconds."""
    heard = facts.get("heard")
    return [name for name, seconds in heard.items() if seconds is not None and seconds < QUIET] if isinstance(heard, dict) else []


def _find_cluster_problems(reports: dict[str, Facts]) -> list[str]:
    """Return a message for each problem with processes, connectivity, leadership or membership."""
    problems = []
    for name, facts in reports.items():
        if facts.get("unreachable"):
            problems.append(f"{name} is unreachable: {facts['why']}; its machine is off, or a partition separates it from this one")
            continue
        if not facts["serves"]:
            problems.append(f"{name} is {'hung' if facts['hung'] else 'down'}: {facts['why']}")
            continue
        mode = facts.get("mode", "normal")
        if mode == Mode.OUTDATED:
            problems.append(f"{name} is in mode {mode}: {facts['damage']}")
        elif mode != "normal":
            damage, trouble = facts.get("damage"), facts.get("trouble")
            until = f", until the others have replaced it: {damage}" if damage else f", until its disk works: {trouble}" if trouble else ""
            problems.append(f"{name} is in mode {mode}{until}")
        symptoms = facts.get("symptoms")
        if isinstance(symptoms, tuple):
            problems += [f"{name} {symptom}" for symptom in symptoms]
        heard = _list_responsive_peers(facts)
        unheard = [other for other in reports if other != name and reports[other]["serves"] and other not in heard]
        if unheard:
            problems.append(f"{name} does not hear {', '.join(unheard)}")
        if "role" in facts and _get_number(facts, "commands_version") < COMMANDS_VERSION:
            problems.append(f"{name} runs an earlier release: upgrade it before you revoke a key")
    leader = _find_leader(reports)
    if leader is None:
        return [*problems, "there is no leader: no document can be issued now"]
    members = reports[leader].get("members")
    assert isinstance(members, tuple)
    problems += [f"{name} runs, but is not a member" for name, facts in reports.items() if "role" in facts and name not in members]
    problems += [f"the member {name} is not in cluster.json, so it was not asked" for name in members if name not in reports]
    return problems


def _list_missing_members(cluster: Cluster, reports: dict[str, Facts]) -> list[str]:
    """Return the nodes that the operators chose and the leader does not list.  The ledger's choices override `cluster.json`."""
    leader = _find_leader(reports)
    if leader is None:
        return []
    chosen: Facts = {name: name not in cluster.spares for name in cluster.nodes}
    chosen.update(cluster.member_changes)
    chosen.update(_parse_status(reports[leader].get("choices")))
    members = reports[leader].get("members")
    assert isinstance(members, tuple)
    return [name for name, belongs in chosen.items() if belongs and name not in members]


def _describe_missing_member(name: str) -> str:
    remedy = f"start it, and run civictrust members add {name} unless it rejoins; to give it up, run civictrust members remove {name}"
    return f"{name} is missing from the members, and no operator has removed it: {remedy}"


def _find_other_epochs(reports: dict[str, Facts], required: int) -> Iterator[str]:
    """Yield a sentence for each node that a restore separates from the cluster, and that has not found out yet."""
    epochs = {name: _get_number(facts, "epoch") for name, facts in reports.items() if _get_number(facts, "log")}
    leader = _find_leader(reports)
    current = max(required, max(epochs.values(), default=0) if leader is None else _get_number(reports[leader], "epoch"))
    for name, epoch in epochs.items():
        if "epoch" not in reports[name] and current:
            yield f"{name} runs an earlier release, which a restored cluster refuses: upgrade it"
        elif epoch < current:
            yield f"{name} has data from before a restore, so it is refused; {describe_remedy(name)}"
        elif epoch > current:
            mistake = f"only if that restore was a mistake or is not the last one, {describe_remedy(name)}"
            yield f"{name} was restored without the leader {leader}: stop the nodes that were left out, and follow RESTORE; {mistake}"


def _find_data_problems(reports: dict[str, Facts]) -> Iterator[str]:
    """Yield a sentence for each node that lacks documents or disagrees with another."""
    first: dict[Value, str] = {}
    for name, facts in reports.items():
        if absent := int(_get_number(facts, "absent")):
            yield f"{name} lacks {count(absent, 'document')}, which it fetches if another node has a copy"
        if "state_hash" in facts:
            other = first.setdefault((_get_number(facts, "epoch"), facts["applied"]), name)
            if reports[other]["state_hash"] != facts["state_hash"]:
                yield f"{other} and {name} differ at index {facts['applied']}: stop issuing, and keep all data for an investigation"


def _find_transparency_log_problems(client: Client, reports: dict[str, Facts]) -> Iterator[str]:
    """Yield a message for each problem with the transparency log.  Only the first and last anchored documents are looked up."""
    leader = _find_leader(reports)
    if leader is None:
        return
    if failed := int(_get_number(reports[leader], "anchoring_failed")):
        yield f"{count(failed, 'document')} can never be verified: the transparency log gave a wrong receipt"
    if (seconds := _get_number(reports[leader], "anchoring_seconds")) > ANCHORING:
        yield f"log has not anchored a document that was issued {seconds:.0f} s ago: check that it is running and that its disk has room"
    ends = reports[leader].get("anchored_ends")
    if not isinstance(ends, tuple) or not ends or not reports[LOG]["serves"] or "mode" in reports[LOG]:
        return
    receipts = client.request_from_one(LOG, ("log-receipts", tuple(bytes.fromhex(digest) for digest in ends)), timeout=LOCAL)
    if not isinstance(receipts, tuple):
        yield f"log could not be checked: {receipts}"
    elif any(row[1] is None for row in receipts):
        yield LOG_LOST


def _audit_documents(client: Client, reports: dict[str, Facts], timeout: float) -> Iterator[str]:
    """Yield a message for each reason why `verify` would fail in a cluster that reports no problem."""
    leader = _find_leader(reports)
    assert leader is not None
    if issued := int(_get_number(reports[leader], "documents")):
        yield from find_missing_documents(client, [name for name, facts in reports.items() if "role" in facts], timeout)
        yield from find_unverifiable_documents(client, leader, issued, int(_get_number(reports[leader], "anchoring")), timeout)


def _find_unfinished_rotation(client: Client, reports: dict[str, Facts]) -> Iterator[str]:
    """Yield a sentence if the nodes refuse to sign, because their ledger lacks the end of the last rotation of the secrets."""
    leader = _find_leader(reports)
    if not client.cluster.rotations or leader is None:
        return
    match client.request_from_one(leader, ("reserved-names",)):
        case ("names", tuple(names)):
            if rotation_marker(bytes.fromhex(client.cluster.registrar)) not in names:
                yield UNFINISHED
        case other:
            yield f"the rotation of the secrets could not be checked at {leader}: {other}"


def _find_lost_revocations(client: Client, reports: dict[str, Facts], folder: Path) -> Iterator[str]:
    """Yield a sentence for each recorded revocation that the cluster does not have, as after a restore."""
    try:
        recorded = read_revocations(folder)
    except BadInputError as error:
        yield str(error)
        return
    leader = _find_leader(reports)
    if not recorded or leader is None:
        return
    rows = client.request_from_one(leader, ("key-use",))
    if not isinstance(rows, tuple) or not all(isinstance(row, tuple) for row in rows):
        yield f"the revocations could not be checked at {leader}: {rows}"
        return
    keys = [KeyUse._make(row) for row in rows]
    lost = find_lost(recorded, keys)
    if find_unknown(recorded, keys, ()):
        match client.request_from_one(leader, ("reserved-names",), optional=True):
            case ("names", tuple(reserved)):
                lost += find_unknown(recorded, keys, reserved)
            case other:
                yield f"the names of revoked keys could not be checked at {leader}: {other}"
    for revocation in lost:
        yield f"the revocation of {revocation.key} is lost; repeat it: {format_revoke_command(revocation)}"
