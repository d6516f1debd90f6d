"""Exit code 0 means that the command took effect, and user input is escaped in the output."""

import json
import re
import time
from datetime import UTC, datetime, timedelta

import pytest
from clusters import RealCluster, civictrust, cluster

from killpoint.model.civictrust.command.cluster import Client
from killpoint.model.civictrust.command.installation import REVOCATIONS, Revocation
from killpoint.model.civictrust.command.revocations import find_lost, read_revocations, record_revocation
from killpoint.model.civictrust.ledger import KeyUse

pytestmark = pytest.mark.slow


def issue(made: RealCluster, request: str, subject: str = "a deed", issuer: str = "registry"):
    return made.run("issue", "--issuer", issuer, "--subject", subject, "--request", request)


def statuses(made: RealCluster, issuer: str) -> dict[str, str]:
    return {key["key"]: key["status"] for key in made.run("keys", "list", "--json").json["keys"] if key["issuer"] == issuer}


@pytest.mark.smoke
def test_a_request_name_belongs_to_one_document(running):
    first = issue(running, "lot-70", "Ada")
    assert first.code == 0
    for subject, issuer in (("Bob", "registry"), ("Ada", "notary"), ("Ada", "nobody")):
        refused = issue(running, "lot-70", subject, issuer)
        assert (refused.code, refused.output, "belongs to another document" in refused.complaint) == (3, "", True), refused
    assert issue(running, "lot-70", "Ada") == first


def test_control_characters_are_refused_in_names_and_escaped_in_output(running):
    for name in ("deed\x1b[8m", "deed\nfake  VALID", "\u202edeed", "", "reissue/00"):
        refused = issue(running, name)
        assert (refused.code, refused.complaint[:-1].isprintable()) == (3, True), refused
    assert issue(running, "x", "\udcff").code == 3
    subject = "one\ntwo\x1b[8m" + "!" * 100
    assert issue(running, "odd-subject", subject).code == 0
    row = running.run("documents").output.splitlines()[-1]
    assert re.fullmatch(r"odd-subject +registry +\w{64} +\d+ +[-\dT:]{19}Z +one\\ntwo\\x1b\[8m!+\.\.\. +VALID", row)
    document = running.run("documents", "--json").json["documents"][-1]
    assert (document["subject"], document["issuer"]) == (subject, "registry")
    assert abs(datetime.fromisoformat(document["time"]).timestamp() - time.time()) < 60


def test_revoking_counts_suspect_documents_and_leaves_the_older_key_in_its_overlap(running):
    assert issue(running, "revoke 'clerk-2'", issuer="clerk").code == 0  # This name must not collide with the revocation's session.
    assert running.run("keys", "register", "clerk").code == 3  # This refusal must not be repeated for the name clerk-2.
    assert running.run("keys", "rotate", "clerk").code == 0
    assert issue(running, "by-clerk-2", issuer="clerk").code == 0
    future = running.run("keys", "revoke", "clerk-2", "--since", (datetime.now(UTC) + timedelta(seconds=20)).isoformat())
    assert (future.code, "in the future" in future.complaint, statuses(running, "clerk")["clerk-2"]) == (1, True, "revoked")
    assert "no document becomes suspect" in running.run("keys", "revoke", "clerk-2").output
    assert "1 document became suspect" in running.run("keys", "revoke", "clerk-2", "--since", "1h").output
    assert statuses(running, "clerk") == {"clerk": "overlap", "clerk-2": "revoked"}
    assert issue(running, "by-nobody", issuer="clerk").code == 3
    assert running.run("keys", "register", "clerk").code == 0
    assert statuses(running, "clerk") == {"clerk": "ended", "clerk-2": "revoked", "clerk-3": "active"}

    assert running.run("reissue", "--signed-by", "clerk-2").code == 0
    assert running.run("keys", "revoke", "clerk-3", "--since", "1h").code == 0
    assert running.run("reissue", "--signed-by", "clerk-2").code == 1  # Its successor is suspect now, and there is no key for another.
    assert running.run("keys", "register", "clerk").code == 0
    assert running.run("reissue", "--signed-by", "clerk-2").code == 0
    assert [row["verdict"] for row in running.run("documents", "--signed-by", "clerk-4", "--json").json["documents"]] == ["VALID"]


def test_a_key_name_that_is_taken_is_accepted_only_for_a_repeat(running):
    first = running.run("keys", "rotate", "port", "--id", "harbour", "--json").json
    assert running.run("keys", "rotate", "port", "--id", "harbour", "--json").json == {**first, "repeated": True}
    for other in (("registry",), ("port", "--overlap", "0"), ("port", "--overlap", "1h")):
        assert running.run("keys", "rotate", *other, "--id", "harbour").code == 3
    assert running.run("keys", "revoke", "harbour").code == 0
    assert running.run("keys", "rotate", "port", "--id", "harbour").code == 3


def test_documents_of_a_new_issuer_verify_and_no_bundle_replaces_another(running, tmp_path):
    assert "customs is a new issuer" in running.run("keys", "register", "customs").output
    for request in ("a/b", "a_b"):
        assert issue(running, request, issuer="customs").code == 0
    for _ in range(2):
        assert running.run("verify", "a/b", "a_b", "--save", tmp_path).code == 0
    assert sorted(json.loads(path.read_bytes())["document"]["request"] for path in tmp_path.iterdir()) == ["a/b", "a_b"]


def test_options_that_would_have_no_effect_are_refused(running):
    assert "--memory would have no effect" in running.run("serve", "n1", "--detach", "--memory", 5).complaint
    taken = running.run("address", "--json").json["addresses"]["n1"]
    assert "would both listen" in running.run("address", f"n2={taken}").complaint


def test_a_copy_of_a_folder_neither_stops_nor_starts_the_process(running, tmp_path):
    (tmp_path / "node.json").write_bytes((running.folder / "n1" / "node.json").read_bytes())
    assert civictrust("stop", tmp_path).code == 1
    assert civictrust("serve", tmp_path, "--detach").code == 3


HEALTHY = {"role": "leader", "mode": "normal", "members": ("n1", "n2"), "applied": 7, "state_hash": "aa", "commands_version": 2}


@pytest.mark.parametrize(
    ("facts", "problem"),
    [
        ({}, None),
        ({"absent": 2}, "n1 lacks 2 documents"),
        ({"state_hash": "bb"}, "n1 and n2 differ at index 7"),
        ({"commands_version": None}, "n1 runs an earlier release"),
        ({"members": ("n1", "n2", "n3")}, "the member n3 is not in cluster.json"),
        ({"anchoring_failed": 1}, "1 document can never be verified"),
        ({"anchoring_seconds": 45.0}, "log has not anchored a document"),
        ({"anchored_ends": ("00", "ff")}, "log has lost documents"),
    ],
)
def test_status_reports_data_problems(tmp_path, monkeypatch, facts, problem):
    def request_from_one(_client, name, body, **_):
        match body:
            case ("service",):
                return (("heard", (("n1", 0.1), ("n2", 0.1), ("log", 0.1))),)
            case ("status",):
                return tuple({**HEALTHY, **(facts if name == "n1" else {"role": "follower"})}.items())
            case ("log-receipts", digests):
                return tuple((digest, None) for digest in digests)
        return "a checkpoint"

    monkeypatch.setattr(Client, "request_from_one", request_from_one)
    with cluster(tmp_path / "cluster", "--nodes", 2, start=False) as made:
        problems = made.status()["problems"]
    assert [found[: len(problem or "")] for found in problems] == ([problem] if problem else [])


def test_the_record_keeps_the_earliest_theft_and_finds_what_a_restore_lost(tmp_path):
    for since in (None, 50.0, 70.0, None):
        record_revocation(tmp_path, Revocation("mint", "aa", since))
    recorded = read_revocations(tmp_path)
    assert recorded == (Revocation("mint", "aa", 50.0),)
    assert json.loads((tmp_path / REVOCATIONS).read_bytes())["format"] == "civictrust.revocations/1"
    revoked = KeyUse("mint", b"\xaa", "revoked", None, 49.0)
    assert not find_lost(recorded, [revoked])
    assert not find_lost(recorded, [revoked._replace(public=b"\xbb", status="active")])  # Another key has taken the name.
    assert find_lost(recorded, [revoked._replace(status="ended")])
    assert find_lost(recorded, [revoked._replace(last_valid=50.0)])
