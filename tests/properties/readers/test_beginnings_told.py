"""What a register, a lock or a counter began with, where nobody said it: found out, taken, or asked for in a word of advice."""

from pathlib import Path

import pytest
from test_recorded_models import edn

from killpoint.checking import check
from killpoint.properties import Status

RECORDED_WRONG = {
    "a timeout as a failure": ("register", "(write(1) of process 0 ended `fail`, so it surely did not happen; what timed out ends `info`)"),
    "a value before it was written": ("register", "(write(2) of process 0 began only later)"),
    "the same of one key": ("kv", "(put(('x', 2)) of process 0 began only later)"),
    "an element before it was added": ("grow-set", "(add(2) of process 0 began only later)"),
    "a message before it was sent": ("fifo-queue", "(enqueue(2) of process 0 began only later)"),
}


@pytest.mark.parametrize("value", ["{}", "[:x {}]"])
def test_who_forgot_what_a_register_held_at_the_beginning_is_told(tmp_path: Path, value: str) -> None:
    path = tmp_path / "history.edn"
    read, first, written = (value.format(inner) for inner in ("nil", "0", "1"))
    path.write_text(edn([(0, "read", read, first), (1, "write", written, written), (0, "read", read, written)]))
    verdict = check(path, "register")
    assert verdict.evidence is not None
    assert "with the option initial=0 it is right" in verdict.evidence.lines[-1]
    assert check(path, "register", options={"initial": "0"}).status is Status.VALID
    # Where it would be wrong all the same, nothing is said.
    path.write_text(edn([(0, "read", read, first), (1, "write", written, written), (0, "read", read, first)]))
    verdict = check(path, "register")
    assert verdict.evidence is not None
    assert "initial=" not in "\n".join(verdict.evidence.lines)


def test_an_advice_is_not_looked_for_without_end(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Where values repeat, it takes a search to know whether all would be right."""
    path = tmp_path / "history.edn"
    path.write_text(edn([(1, "read", "nil", "0"), *((0, "write", value, value) for value in "1212"), (1, "read", "nil", "2")]))
    assert "initial=0" in str(check(path, "register"))
    monkeypatch.setattr("killpoint.checking.hints.LOOKING", 1)
    monkeypatch.setattr("killpoint.checking.hints.EACH", 0)
    verdict = check(path, "register")
    assert (verdict.status, "initial=0" in str(verdict)) == (Status.INVALID, False)


def test_several_registers_begin_with_what_is_told_or_found(tmp_path: Path) -> None:
    path = tmp_path / "history.edn"
    path.write_text(edn([(0, "txn", "[[:w :x 1]]", "[[:w :x 1]]"), (1, "txn", "[[:r :y nil]]", "[[:r :y 7]]")]))
    verdict = check(path, "multi-register")
    assert verdict.status is Status.VALID
    assert "nobody wrote 7 to 'y', so that is taken to have been there at the beginning" in verdict.reason
    assert "'y' holds None, not 7" in str(check(path, "multi-register", options={"initial": "nil"}))
    assert "But" not in check(path, "multi-register", options={"initial": "7"}).reason
    # Each behind its key, and called by what it does, as in Jepsen's test of YugaByte.
    rows = [(0, "write", "[5 [[:w :x 1] [:w :y 2]]]"), (1, "read", "[5 [[:r :x 1] [:r :y 2]]]"), (1, "read", "[6 [[:r :x nil]]]")]
    path.write_text(edn([(process, function, value, value) for process, function, value in rows]))
    assert check(path, "multi-register").name == "Linearizable(MultiRegister by key)"


@pytest.mark.parametrize("end", ["ok", "fail"])
def test_who_forgot_it_is_told_though_somebody_writes_that_value_later(tmp_path: Path, end: str) -> None:
    """As Jepsen's clients do, who draw from a handful of values."""
    path = tmp_path / "history.edn"
    text = edn([(0, "read", "nil", "0"), (1, "write", "3", "3"), (1, "write", "0", "0")])
    path.write_text(text.replace(":ok :f :write :value 0", f":{end} :f :write :value 0"))
    verdict = check(path, "cas-register")
    assert verdict.evidence is not None
    assert "with the option initial=0 it is right" in verdict.evidence.lines[-1]


def test_registers_of_transactions_begin_with_what_is_told(tmp_path: Path) -> None:
    path = tmp_path / "history.edn"
    path.write_text(edn([(0, "txn", "[[:r :x nil] [:w :y 5]]", "[[:r :x 0] [:w :y 5]]")]))
    assert check(path, "rw-register").status is Status.INVALID
    assert check(path, "rw-register", options={"initial": "0"}).status is Status.VALID
    path.write_text(edn([(0, "txn", "[[:r :x nil]]", "[[:r :x 0]]"), (0, "txn", "[[:w :x 0]]", "[[:w :x 0]]")]))
    assert check(path, "rw-register", options={"initial": "0"}).status is Status.UNKNOWN, "whose 0 it was, nobody knows"


@pytest.mark.parametrize("which", RECORDED_WRONG)
def test_a_value_from_nowhere_is_told_with_who_wrote_it_after_all(tmp_path: Path, which: str) -> None:
    model, words = RECORDED_WRONG[which]
    if model == "kv":
        rows = [(0, "put", "[:y 2]", "[:y 2]"), (1, "get", "[:x nil]", "[:x 2]"), (0, "put", "[:x 2]", "[:x 2]")]
    else:
        value = "2" if "before" in which else "1"
        named = {"grow-set": ("add", "read", "#{1 2}"), "fifo-queue": ("enqueue", "dequeue", "2")}
        write, read, value = named.get(model, ("write", "read", value))
        rows = [(0, write, "1", "1"), (1, read, "nil", value), (0, write, "2", "2")]
    text = edn(rows)
    if "failure" in which:
        text = text.replace(":type :ok :f :write :value 1", ":type :fail :f :write :value 1")
    (tmp_path / "history.edn").write_text(text)
    verdict = check(tmp_path / "history.edn", model)
    assert verdict.evidence is not None
    assert words == verdict.evidence.lines[-1]


def test_what_a_counter_began_with_is_not_what_a_part_of_it_did(tmp_path: Path) -> None:
    """The first read is all that is needed to refute the second; neither says what there was in the beginning."""
    path = tmp_path / "h.edn"
    path.write_text(edn([(1, "read", "nil", "1"), (1, "read", "nil", "0")]) + "\n{:process 0 :type :invoke :f :inc}")
    text = path.read_text().splitlines()
    path.write_text("\n".join([text[-1], *text[:-1]]))
    evidence = check(path, "counter").evidence
    assert evidence is not None
    assert evidence.lines[-2].endswith("cannot be placed: the counter holds 1, not 0")
    path.write_text(edn([(1, "read", "nil", "1")]))
    evidence = check(path, "counter").evidence
    assert evidence is not None
    assert evidence.lines[0].endswith("the counter holds 0, not 1, as at the beginning")
