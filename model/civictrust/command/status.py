"""`civictrust status`: how every process is, and whom it hears.

Each process answers for itself, so that a node that is cut off, or alone, or still reading its log, says so.
"""

from __future__ import annotations

import time
from argparse import Namespace
from collections.abc import Iterator
from pathlib import Path

from ....properties.history import Value
from ....real.service.client import NoAnswerError, SilentError
from ....real.service.host import SERVICE
from ..ledger import COMMANDS_VERSION, KeyUse
from .arguments import FAILED, GOOD, UNKNOWN
from .cluster import LOCAL, Client
from .errors import BadInputError
from .installation import LOG
from .output import count, show, table
from .revocations import find_lost, read_revocations, repeat_command

QUIET = 3.0
"""Seconds after which a member that was not heard counts as unheard."""

STARTING = 120.0
"""Seconds after its start in which a process whose program does not answer counts as starting, and not as hung."""

ANCHORING = 30.0
"""Seconds that a document may wait for the transparency log."""

SHOWN = ("role", "mode", "term", "documents", "applied", "state_hash", "pending", "anchoring")

Facts = dict[str, Value]


SETTLING = 15.0
"""Seconds in which a problem may go away by itself, as after a process was started, before it is told with `--settled`."""


def run(options: Namespace) -> int:
    """Ask all, and say what is wrong."""
    began = time.monotonic()
    while True:
        text, document, code = _looked(options)
        if code == GOOD or not options.settled or time.monotonic() - began > SETTLING:
            break
        time.sleep(0.2)
    show(options, document, text)
    return code


def _looked(options: Namespace) -> tuple[list[str], dict[str, object], int]:
    """What to say, the same as a document, and the exit code."""
    client = Client(options)
    processes = client.ask_each(SERVICE, log=True)
    nodes = {**client.ask_each(("status",)), LOG: processes[LOG]}
    if not isinstance(processes[LOG], Exception):
        checkpoint = client.ask_one(LOG, ("log-checkpoint",), timeout=LOCAL)
        nodes[LOG] = checkpoint if isinstance(checkpoint, Exception) else None
    told: dict[str, Facts] = {}
    for name, service in processes.items():
        if isinstance(service, Exception):
            told[name] = {"serves": False, "hung": isinstance(service, SilentError | NoAnswerError), "why": str(service)}
            continue
        facts = told[name] = {"serves": True, "hung": False, **_facts(service)}
        facts["heard"] = _facts(facts.get("heard"))
        status = nodes.get(name)
        if isinstance(status, NoAnswerError) and _number(facts, "seconds") > STARTING:
            facts.update(serves=False, hung=True, why=f"the process answers, but its program does not: {status}")
        elif isinstance(status, Exception):
            facts["mode"] = "starting"  # the process answers and its program does not yet
        elif status is not None:
            facts.update(_facts(status))
    problems = [*_problems(told), *_data_problems(told), *_log_problems(client, told), *_lost_revocations(client, told, options.cluster)]
    names = [*client.cluster.nodes]
    reachable = [name for name in names if told[name]["serves"]]
    rows = [[name, *(_cell(told[name], shown) for shown in SHOWN), " ".join(_heard(told[name])) or "-"] for name in reachable]
    heads = ["NODE", *(name.upper().replace("_", " ") for name in SHOWN), "HEARS"]
    text = [*(table(heads, rows).split("\n") if rows else []), *(problems or ["all is well"])]
    document: dict[str, object] = {"well": not problems, "problems": problems, "processes": told}
    return text, document, GOOD if not problems else FAILED if reachable else UNKNOWN


def _facts(answer: Value) -> Facts:
    """Pairs as a dictionary; nothing of what is none."""
    pairs = answer if isinstance(answer, tuple) else ()
    return {str(pair[0]): pair[1] for pair in pairs if isinstance(pair, tuple) and len(pair) == 2}


def _number(facts: Facts, name: str) -> float:
    value = facts.get(name)
    return value if isinstance(value, int | float) else 0


def _leader(told: dict[str, Facts]) -> str | None:
    """Return the node that leads in the highest term."""
    leaders = [name for name, facts in told.items() if facts.get("role") == "leader"]
    return max(leaders, key=lambda name: _number(told[name], "term"), default=None)


def _cell(facts: Facts, name: str) -> str:
    value = facts.get(name)
    return "-" if value is None else str(value)


def _heard(facts: Facts) -> list[str]:
    """The members that a process has heard lately."""
    heard = facts.get("heard")
    return [name for name, seconds in heard.items() if seconds is not None and seconds < QUIET] if isinstance(heard, dict) else []


def _problems(told: dict[str, Facts]) -> list[str]:
    """What an operator must see to, one sentence each."""
    problems = []
    for name, facts in told.items():
        if not facts["serves"]:
            problems.append(f"{name} is {'hung' if facts['hung'] else 'down'}: {facts['why']}")
            continue
        mode = facts.get("mode", "normal")
        if mode != "normal":
            damage, trouble = facts.get("damage"), facts.get("trouble")
            until = f", until the others have replaced it: {damage}" if damage else f", until its disk works: {trouble}" if trouble else ""
            problems.append(f"{name} is in mode {mode}{until}")
        heard = _heard(facts)
        unheard = [other for other in told if other != name and told[other]["serves"] and other not in heard]
        if unheard:
            problems.append(f"{name} does not hear {', '.join(unheard)}")
        if "role" in facts and _number(facts, "commands_version") < COMMANDS_VERSION:
            problems.append(f"{name} runs an earlier release: upgrade it before you revoke a key")
    leader = _leader(told)
    if leader is None:
        return [*problems, "nobody leads: no document can be issued now"]
    members = told[leader].get("members")
    assert isinstance(members, tuple)
    problems += [f"{name} runs, but is not a member" for name, facts in told.items() if "role" in facts and name not in members]
    problems += [f"the member {name} is not in cluster.json, so it was not asked" for name in members if name not in told]
    return problems


def _data_problems(told: dict[str, Facts]) -> Iterator[str]:
    """Yield a sentence for each node that lacks documents or disagrees with another."""
    first: dict[Value, str] = {}
    for name, facts in told.items():
        if absent := int(_number(facts, "absent")):
            yield f"{name} lacks {count(absent, 'document')}, which it fetches from the others"
        if "state_hash" in facts:
            other = first.setdefault(facts["applied"], name)
            if told[other]["state_hash"] != facts["state_hash"]:
                yield f"{other} and {name} differ at index {facts['applied']}: stop issuing, and keep all data for an investigation"


def _log_problems(client: Client, told: dict[str, Facts]) -> Iterator[str]:
    """Yield a sentence if documents cannot be verified because of the transparency log.  Check its first and its last leaf."""
    leader = _leader(told)
    if leader is None:
        return
    if failed := int(_number(told[leader], "anchoring_failed")):
        yield f"{count(failed, 'document')} can never be verified: the transparency log gave a wrong receipt"
    if (seconds := _number(told[leader], "anchoring_seconds")) > ANCHORING:
        yield f"log has not anchored a document that was issued {seconds:.0f} s ago: check that it serves and that its disk has room"
    ends = told[leader].get("anchored_ends")
    if not isinstance(ends, tuple) or not ends or not told[LOG]["serves"] or "mode" in told[LOG]:
        return
    receipts = client.ask_one(LOG, ("log-receipts", tuple(bytes.fromhex(digest) for digest in ends)), timeout=LOCAL)
    if not isinstance(receipts, tuple):
        yield f"log could not be checked: {receipts}"
    elif any(row[1] is None for row in receipts):
        yield "log has lost documents that it had anchored, so they cannot be verified: see 'A damaged file' in civictrust.md"


def _lost_revocations(client: Client, told: dict[str, Facts], folder: Path) -> Iterator[str]:
    """Yield a sentence for each recorded revocation that the cluster does not have, as after a restore."""
    try:
        recorded = read_revocations(folder)
    except BadInputError as error:
        yield str(error)
        return
    leader = _leader(told)
    if not recorded or leader is None:
        return
    rows = client.ask_one(leader, ("key-use",))
    if not isinstance(rows, tuple) or not all(isinstance(row, tuple) for row in rows):
        yield f"the revocations could not be checked at {leader}: {rows}"
        return
    for revocation in find_lost(recorded, map(KeyUse._make, rows)):
        yield f"the revocation of {revocation.key} is lost; repeat it: {repeat_command(revocation)}"
