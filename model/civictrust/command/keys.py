"""`civictrust keys`: list, register, rotate and revoke issuers' keys.

A random seed is generated here and sent to the leader, which derives the new secret from it and seals that.
"""

import shlex
from argparse import Namespace
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress

from ....properties.history import Value
from ....real.service.auth import new_secret
from ....real.service.client import RefusedError
from ....real.service.clock import format_utc_time, now, parse_moment
from ..health import MAX_SKEW
from ..ledger import KeyUse
from .arguments import GOOD
from .clocks import NodeClock, read_clocks
from .cluster import Client
from .documents import documents_of
from .errors import BadInputError, UnhealthyError, UnknownOutcomeError, describe_expected_error
from .installation import REVOCATIONS, Revocation
from .output import count, show, table
from .revocations import read_revocations, record_revocation
from .suspects import SuspectRangeStart, find_suspects

FIELDS = ("key", "issuer", "public", "from", "until", "status")

Row = dict[str, Value]


def run(options: Namespace) -> int:
    """Run the selected action."""
    client = Client(options)
    match options.action:
        case "list":
            keys = read_keys(client)
            rows = [[key["key"], key["issuer"], key["status"], key["from"], "-" if key["until"] is None else key["until"]] for key in keys]
            show(options, {"keys": keys}, table(("KEY", "ISSUER", "STATUS", "FROM INDEX", "UNTIL INDEX"), rows))
        case "revoke":
            _revoke_key(options, client)
        case _:
            _add_issuer_key(options, client)
    return GOOD


def read_keys(client: Client) -> list[Row]:
    """Return a row for each key in the ledger."""
    return client.request_rows(("keys",), FIELDS)


def send_key_change(client: Client, request: tuple[Value, ...], if_unknown: str) -> int:
    """Send a key change and return its log index.  `if_unknown` is the advice to show if no answer comes."""
    try:
        reply = client.ask(request, client.load_signer())
    except UnknownOutcomeError as error:
        raise UnknownOutcomeError(f"{error}; {if_unknown}") from None
    match reply:
        case ("registered" | "rotated" | "revoked" | "suspect", int(index)):
            return index
        case (_, why):
            raise BadInputError(f"nothing was changed: {why}")
    raise UnknownOutcomeError(f"this version does not understand the cluster's reply: {reply}")


# -- register and rotate ------------------------------------------------------------------------------


def _add_issuer_key(options: Namespace, client: Client) -> None:
    """Give the issuer a new key, unless an earlier run of the same command did."""
    keys = read_keys(client)
    own = [row for row in keys if row["issuer"] == options.issuer]
    names = {str(row["key"]) for row in keys}
    lost = _list_revoked_names(options, client) - names
    key = _choose_next_key_name(names | lost, options.issuer) if options.id is None else options.id
    if key in lost:
        raise BadInputError(f"nothing was changed: {key} is the name of a revoked key that a restore has lost; choose another name")
    made = next((row for row in own if row["key"] == key and row["status"] == "active" and row["from"]), None)
    if made is not None and not _overlap_differs(options, client, own):
        text = f"{options.issuer} signs with {key} from index {made['from']} on; that key already existed, so no new key was made"
        show(options, {"done": True, "key": key, "index": made["from"], "repeated": True}, [text])
        return
    overlap = (options.overlap,) if options.action == "rotate" else ()
    again = f"the key may have been made: repeat the command with --id {shlex.quote(key)}"
    send_key_change(client, (options.action, options.issuer, key, new_secret(), *overlap), again)
    try:  # After a revocation, a key's period begins before the entry that adds it.
        index = next(row["from"] for row in read_keys(client) if row["key"] == key)
    except UnknownOutcomeError as error:
        raise UnknownOutcomeError(f"{error}; {again}") from None
    lines = [f"{options.issuer} signs with {key} from index {index} on"]
    if not own:
        others = ", ".join(dict.fromkeys(str(row["issuer"]) for row in keys))
        lines.append(f"{options.issuer} is a new issuer; the keys of {others} are unchanged")
    show(options, {"done": True, "key": key, "index": index, "repeated": False}, lines)


def _overlap_differs(options: Namespace, client: Client, own: Sequence[Row]) -> bool:
    """Return True if one of the issuer's older keys stays valid for longer than this command allows.

    The issuer's current keys then cannot be the result of an earlier run of the same command.
    """
    older = {row["key"] for row in own if row["status"] == "overlap"}
    if not older or options.action != "rotate" or not options.overlap:
        return bool(older)
    ends = [row["overlap_end"] for row in client.request_rows(("key-use",), KeyUse._fields) if row["key"] in older]
    return any(isinstance(end, float) and end > now() + options.overlap + MAX_SKEW for end in ends)


def _list_revoked_names(options: Namespace, client: Client) -> set[str]:
    """Return the names that `revocations.json` lists or that the cluster has reserved.

    Raises:
        BadInputError: The file is damaged.
    """
    names = {revocation.key for revocation in read_revocations(options.cluster)}
    with suppress(RefusedError):  # A leader of an earlier release cannot list the names, but it refuses to reuse them.
        match client.ask(("reserved-names",)):
            case ("names", tuple(reserved)):
                names.update(reserved)
    return names


def _choose_next_key_name(taken: Collection[str], issuer: str) -> str:
    """Return the issuer's name with the next free number."""
    number = 2
    while f"{issuer}-{number}" in taken:
        number += 1
    return f"{issuer}-{number}"


# -- revoke -------------------------------------------------------------------------------------------


def _revoke_key(options: Namespace, client: Client) -> None:
    """Revoke the key, record that, mark its suspect documents, and report the consequences.

    The key is stopped by a request that has no time in it, so that no clock can prevent that.
    """
    since = None if options.since is None else parse_since(options.since)
    keys = {str(row["key"]): row for row in read_keys(client)}
    if options.name not in keys:
        _reserve_name(options, client, keys)
        return
    index = send_key_change(client, ("revoke", options.name), "the key may still sign: repeat the command")
    lines = [f"{options.name} is revoked from index {index} on"]
    public = keys[options.name]["public"]
    assert isinstance(public, bytes)
    not_recorded = _record_revocation(options, Revocation(options.name, public.hex(), since))
    clocks = read_clocks(client)
    notes: list[str] = []
    try:
        before = _count_suspect(client, options.name)
        if since is not None:
            suspects = find_suspects(client, options.name, since, clocks)
            theft, notes = mark_suspects(client, suspects, clocks)
            not_recorded = _record_revocation(options, Revocation(options.name, public.hex(), theft))
        suspect = _count_suspect(client, options.name)
        own = [row for row in read_keys(client) if row["issuer"] == keys[options.name]["issuer"]]
    except UnknownOutcomeError as error:
        raise UnknownOutcomeError(f"{lines[0]}, but its documents may not be marked yet: {error}; repeat the command") from None
    if since is None:
        lines.append("without --since no document becomes suspect; if the key was stolen, repeat the command with --since TIME")
    else:
        lines.append(f"{count(suspect - before, 'document')} became suspect, signed since {format_utc_time(since)}; {suspect:,} in all")
    lines += notes
    overlapping = [row["key"] for row in own if row["status"] == "overlap"]
    active = next((row["key"] for row in own if row["status"] == "active"), None)
    lines += [f"{key} is in its overlap, so its signatures are still accepted; revoke it too if it may be stolen" for key in overlapping]
    issuer = str(own[0]["issuer"])
    if active is None:
        lines.append(f"{issuer} has no active key and cannot issue; create one with: civictrust keys register {shlex.quote(issuer)}")
    else:
        lines.append(f"{issuer} signs with {active}; revoke it too if it may be stolen")
    facts = {"done": True, "key": options.name, "index": index, "suspect": suspect, "became_suspect": suspect - before}
    show(options, {**facts, "active": active, "overlap": overlapping, "recorded": not not_recorded}, [*lines, *not_recorded])
    if since is not None and since > max([now(), *(clock.time for clock in clocks.values())]):
        advice = "Z means UTC; repeat the command with your own offset, such as +02:00, or write 2h for two hours ago"
        raise UnhealthyError(f"{lines[0]}, but --since {options.since} is in the future, it is now {format_utc_time(now())}; {advice}")


def mark_suspects(client: Client, suspects: SuspectRangeStart, clocks: Mapping[str, NodeClock]) -> tuple[float, list[str]]:
    """Make the documents suspect.  Return the time of the theft to record, and the notes to show."""
    first = suspects.first
    if first is None:
        return suspects.theft, suspects.notes
    notes = suspects.notes
    if suspects.shares_time:
        if _all_understand_version_3(client, clocks):
            send_key_change(client, ("suspect", first.key, first.log_index), "the documents may still be valid")
            return suspects.theft, notes
        notes = [*notes, "a node is down or runs an earlier release, so all documents with the time of the first suspect one are marked"]
    # A time from the ledger is never in the leader's future, so the leader accepts it.
    send_key_change(client, ("revoke", first.key, first.time), "the documents may still be valid")
    return min(suspects.theft, first.time), notes


def _all_understand_version_3(client: Client, clocks: Mapping[str, NodeClock]) -> bool:
    """Return True if every member has confirmed version 3 of the commands.  A member that ignored one would diverge."""
    client.skip_non_members()
    members = set(client.cluster.nodes)
    for status in client.request_from_each(("status",)).values():
        for fact in status if isinstance(status, tuple) else ():
            match fact:
                case ("members", tuple(names)):
                    members.update(names)
    return all(name in clocks and clocks[name].newest_commands >= 3 for name in members)


def _reserve_name(options: Namespace, client: Client, keys: Collection[str]) -> None:
    """Repeat the revocation of a key that a restore has lost.

    Raises:
        BadInputError: No such key was ever revoked, as far as this folder and the cluster know.
    """
    if options.name not in _list_revoked_names(options, client):
        raise BadInputError(f"there is no key {options.name!r}; the keys are {', '.join(keys)}")
    index = send_key_change(client, ("reserve-name", options.name), "the name may still be free: repeat the command")
    lines = (
        f"{options.name} is revoked from index {index} on",
        "the cluster has lost this key in a restore, so it accepts none of its signatures and has none of its documents",
        "no other key can get its name; bundles that were saved before its first revocation still verify offline",
    )
    show(options, {"done": True, "key": options.name, "index": index, "unknown_key": True, "suspect": 0, "became_suspect": 0}, lines)


def parse_since(text: str) -> float:
    """Convert the value of `--since` to Unix time, or raise `BadInputError`."""
    try:
        since = parse_moment(text)
    except ValueError as error:
        raise BadInputError(str(error)) from None
    return max(since, 0.0)  # No document is older than 1970, and a much earlier time has no date to print.


def _count_suspect(client: Client, key: str) -> int:
    return sum(document["verdict"] == "SUSPECT" for document in documents_of(client, key))


def _record_revocation(options: Namespace, revocation: Revocation) -> list[str]:
    """Record a revocation in `revocations.json`.  If that fails, return a warning, since the revocation itself succeeded."""
    try:
        record_revocation(options.cluster, revocation)
    except (BadInputError, OSError) as error:
        return [f"it is not recorded in {REVOCATIONS} ({describe_expected_error(error)}); repeat the command, or a restore may undo it"]
    return []
