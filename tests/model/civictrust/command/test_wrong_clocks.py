"""A revocation stops the key and finds the forged documents, whatever the clocks say."""

import time
from argparse import Namespace
from datetime import UTC, datetime

import pytest
from clusters import RealCluster, cluster

from killpoint.model.civictrust.command import keys
from killpoint.model.civictrust.command.clocks import NodeClock, find_clock_problems
from killpoint.model.civictrust.command.cluster import Client
from killpoint.model.civictrust.command.suspects import LoggedDocument, find_first_document_after_theft
from killpoint.model.civictrust.document import Document, issue_document
from killpoint.model.civictrust.keys import KeyRing
from killpoint.model.civictrust.ledger import Ledger
from killpoint.model.civictrust.recovery import issue_command

HOURS = 3 * 3600


@pytest.mark.parametrize(
    ("documents", "first"),
    [
        ("a10 a20 a60", 2),
        ("a10 a20", None),
        ("a10 a20 a20 a20", 2),  # The first of three equal times was read from a clock.
        ("a10 b20 a20", 2),
        ("a10 a10 b20", None),  # A later document shows that the stalled one precedes the theft.
        ("a0 a0 a60", 0),
        ("a0 a0 a20", None),
    ],
)
def test_a_stalled_time_does_not_prove_that_a_document_precedes_the_theft(documents, first):
    ledger = [LoggedDocument(word[0], "", index, float(word[1:])) for index, word in enumerate(documents.split())]
    found = find_first_document_after_theft(ledger, "a", theft=50.0)
    assert (found and found.log_index) == first


def test_the_ledger_separates_documents_with_the_same_time():
    ring = KeyRing(("mint",))
    ledger = Ledger(ring.public)
    for index, at in ((1, 100.0), (2, 40.0)):
        ledger.apply(index, issue_command(issue_document(Document(f"r{index}", "mint", "", at), ring.secrets["mint"]), at))
    assert ledger.apply(3, ("suspect/3", "mint", 2))[0] == "rejected"
    ledger.apply(4, ("revoke", "mint"))
    assert ledger.apply(5, ("suspect/3", "mint", 2)) == ledger.apply(6, ("suspect/3", "mint", 3)) == ("suspect", 2)
    assert [row[-1] for row in Ledger.load(ring.public, ledger.snapshot()).documents()] == ["VALID", "SUSPECT"]


def test_status_names_each_wrong_clock():
    assert list(find_clock_problems({"n1": NodeClock(29.0, 1000.0, 1020.0, 3)})) == []
    ahead, behind = find_clock_problems({"n1": NodeClock(40.0, 1000.0, 0.0, 3), "n2": NodeClock(-90.0, 870.0, 0.0, 3)})
    assert ("n1 is 40 s ahead" in ahead, "n2 is 90 s behind" in behind) == (True, True)
    (stalled,) = find_clock_problems({"n1": NodeClock(0.0, 1000.0, 2000.0, 3)})
    assert "behind the ledger's time" in stalled


@pytest.fixture(scope="module")
def skewed(tmp_path_factory):
    """One node whose clock is behind by the seconds in the file `lag`."""
    folder = tmp_path_factory.mktemp("clocks")
    lag = folder / "lag"
    lag.write_text("0")
    clock = f"import pathlib, time\nreal = time.time\ntime.time = lambda: real() - int(pathlib.Path({str(lag)!r}).read_text())\n"
    (folder / "sitecustomize.py").write_text(clock)
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PYTHONPATH", str(folder), prepend=":")
        with cluster(folder / "cluster", "--nodes", 1, "--issuers", "a,b,c,d") as made:
            patch.undo()
            made.until_well()
            yield made


def set_lag(made: RealCluster, seconds: int) -> None:
    draft = made.folder.parent / "lag.new"
    draft.write_text(str(seconds))
    draft.replace(made.folder.parent / "lag")


def issue(made: RealCluster, issuer: str, request: str, dated: float) -> None:
    client = Client(Namespace(cluster=made.folder, key=None, timeout=10.0))
    assert client.ask(("issue", f"{request} {issuer}", issuer, "a deed", dated), client.load_signer())[0] == "issued"


def revoke(made: RealCluster, key: str, since: float) -> list[str]:
    done = made.run("keys", "revoke", key, "--since", datetime.fromtimestamp(since, UTC).isoformat())
    assert (done.code, f"{key} is revoked" in done.output) == (0, True), done
    return [row["verdict"] for row in made.run("documents", "--json", "--signed-by", key).json["documents"]]


@pytest.mark.smoke
@pytest.mark.slow
@pytest.mark.real_time
def test_forgeries_are_suspect_although_the_clock_was_behind(skewed, monkeypatch):
    # The clock is behind from the start, and still is at the revocation.  The thief backdates the document.
    set_lag(skewed, HOURS)
    assert "the clock of n1 is 10,800 s behind" in "\n".join(skewed.status()["problems"])
    theft = time.time()
    issue(skewed, "a", "forged", dated=1.0)
    assert revoke(skewed, "a", theft - 1) == ["SUSPECT"]

    # The clock is set before the revocation.  Only the document's own date is left.
    issue(skewed, "b", "genuine", dated=time.time())
    theft = time.time()
    issue(skewed, "b", "forged", dated=time.time())
    set_lag(skewed, 0)
    assert revoke(skewed, "b", theft) == ["VALID", "SUSPECT"]

    # The clock falls back, so the time stalls, and it is set before the revocation.
    for key, verdicts in (("c", ["VALID", "SUSPECT"]), ("d", ["SUSPECT", "SUSPECT"])):
        issue(skewed, key, "genuine", dated=time.time())
        theft = time.time()
        set_lag(skewed, HOURS)
        issue(skewed, key, "forged", dated=1.0)
        set_lag(skewed, 0)
        assert revoke(skewed, key, theft) == verdicts
        monkeypatch.setattr(keys, "read_clocks", lambda _: {})  # as if the node ran an earlier release

    # The time stalls at that of a key change, so no other document has it.
    assert skewed.run("keys", "register", "a").code == 0
    theft = time.time()
    set_lag(skewed, HOURS)
    issue(skewed, "a", "forged again", dated=1.0)
    set_lag(skewed, 0)
    assert revoke(skewed, "a-2", theft) == ["SUSPECT"]
    skewed.until_well()
