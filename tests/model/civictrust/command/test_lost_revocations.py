"""A restored cluster applies the recorded revocations before it serves, and no verdict gets milder."""

import shutil

import pytest
from clusters import RealCluster, cluster, until
from test_runbook import issue, verdicts

from killpoint.model.civictrust.command.installation import REAPPLY, REVOCATIONS, LostRevocation, Revocation
from killpoint.model.civictrust.command.lost_revocations import list_commands, list_lost_revocations
from killpoint.model.civictrust.document import Document, content_of, issue_document
from killpoint.model.civictrust.keys import KeyRing
from killpoint.model.civictrust.ledger import Ledger
from killpoint.model.civictrust.recovery import issue_command

RING = KeyRing(("mint",))
PUBLIC = RING.public["mint"].hex()


def build(*times):
    """Return a ledger and its documents, one for each pair of the leader's time and the client's date."""
    ledger, contents = Ledger(RING.public), []
    for index, (time, date) in enumerate(times, 1):
        signed = issue_document(Document(f"r{index}", "mint", "lot", date), RING.secrets["mint"])
        assert ledger.apply(index, issue_command(signed, time))[0] == "issued"
        contents.append(content_of(signed))
    return ledger, contents


def reapply(recorded, ledger, contents):
    lost = list_lost_revocations(recorded, ledger, contents)
    for command in list_commands(lost, ledger):
        ledger.apply(ledger.index + 1, command)
    assert list_commands(lost, ledger) == list_lost_revocations(recorded, ledger, contents) == []
    return "".join(row[-1][0] for row in ledger.documents())


@pytest.mark.parametrize(
    ("times", "since", "expected"),
    [
        ([(10.0, 10.0), (20.0, 20.0), (30.0, 30.0)], None, "VVV"),
        ([(10.0, 10.0), (20.0, 20.0), (30.0, 30.0)], 15.0, "VSS"),
        ([(10.0, 10.0), (20.0, 20.0), (30.0, 30.0)], 35.0, "VVV"),
        ([(10.0, 10.0), (20.0, 20.0), (5.0, 1.0)], 35.0, "VVS"),  # The ledger's time has stalled.
        ([(10.0, 10.0), (20.0, 40.0), (30.0, 30.0)], 35.0, "VSS"),  # The client's date shows that the leader's clock was behind.
    ],
)
def test_the_suspect_documents_are_those_that_a_revocation_marks(times, since, expected):
    ledger, contents = build(*times)
    assert reapply([Revocation("mint", PUBLIC, since)], ledger, contents) == expected
    assert ledger.active_key("mint") is None


def test_the_earliest_theft_counts_although_the_checkpoint_has_a_later_one():
    ledger, contents = build((10.0, 10.0), (20.0, 20.0), (30.0, 30.0))
    ledger.apply(4, ("revoke", "mint", 25.0))
    assert reapply([Revocation("mint", PUBLIC, None), Revocation("mint", PUBLIC, 15.0)], ledger, contents) == "VSS"


def test_only_the_free_name_of_an_unknown_key_is_reserved():
    recorded = [Revocation("mint", "aa", 1.0), Revocation("mint-2", "bb", 1.0)]
    assert list_lost_revocations(recorded, *build()) == [LostRevocation("mint-2")]


@pytest.mark.slow
@pytest.mark.real_time
@pytest.mark.smoke
def test_machines_with_different_records_agree_on_all_revocations(tmp_path):
    with cluster(tmp_path / "cluster", "--issuers", "registry,court,mint") as made:
        for issuer in ("registry", "court", "mint"):
            issue(made, issuer, issuer)
        assert made.run("checkpoint", tmp_path / "backup").code == 0
        for name, key in (("n1", "registry"), ("n2", "court")):
            assert made.run("keys", "revoke", key, "--since", "1h").code == 0
            (made.folder / REVOCATIONS).rename(tmp_path / f"{name}.json")
        for name in ("n1", "n2", "n3"):
            made.kill(name)
        for name in ("n1", "n2", "n3"):
            shutil.rmtree(made.folder / name / "data")
            machine = tmp_path / name
            machine.mkdir()
            (made.folder / name).rename(machine / name)
            records = () if name == "n3" else ("--revocations", tmp_path / f"{name}.json")
            assert RealCluster(machine).run("restore", tmp_path / "backup", *records).code == 0
            (machine / name).rename(made.folder / name)
        made.start()
        until(lambda: not [*made.folder.glob(f"*/data/{REAPPLY}")], "the revocations are logged")
        assert verdicts(made) == {"registry": "SUSPECT", "court": "SUSPECT", "mint": "VALID"}
        assert made.run("state-hash").code == 0
        first, again = (made.run("keys", "register", "court", "--id", "new", "--json").json["index"] for _ in range(2))
        assert first == again == made.run("keys", "list", "--json").json["keys"][-1]["from"]
