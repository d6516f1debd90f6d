"""An undeclared initial value is inferred or suggested in a hint."""

from pathlib import Path

import pytest
from test_recorded_models import edn

from killpoint.checking import check
from killpoint.properties import Status

RECORDED_WRONG = {
    "a timeout as a failure": ("register", "(write(1) of process 0 ended `fail`, so it surely did not happen; record a timeout as `info`)"),
    "a value before it was written": ("register", "(write(2) of process 0 began only later)"),
    "the same of one key": ("kv", "(put('x', 2) of process 0 began only later)"),
    "an element before it was added": ("grow-set", "(add(2) of process 0 began only later)"),
    "a message before it was sent": ("fifo-queue", "(enqueue(2) of process 0 began only later)"),
}


@pytest.mark.parametrize("value", ["{}", "[:x {}]"])
def test_a_missing_initial_value_gets_a_hint(tmp_path: Path, value: str) -> None:
    path = tmp_path / "history.edn"
    read, first, written = (value.format(inner) for inner in ("nil", "0", "1"))
    path.write_text(edn([(0, "read", read, first), (1, "write", written, written), (0, "read", read, written)]))
    verdict = check(path, "register")
    assert verdict.evidence is not None
    assert "with the option initial=0 the history is valid" in verdict.evidence.lines[-1]
    assert check(path, "register", options={"initial": "0"}).status is Status.VALID
    # There is no hint if the history would still be invalid.
    path.write_text(edn([(0, "read", read, first), (1, "write", written, written), (0, "read", read, first)]))
    verdict = check(path, "register")
    assert verdict.evidence is not None
    assert "initial=" not in "\n".join(verdict.evidence.lines)


def test_the_search_for_a_hint_is_bounded(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """With repeated values, testing the hint needs a search."""
    path = tmp_path / "history.edn"
    path.write_text(edn([(1, "read", "nil", "0"), *((0, "write", value, value) for value in "1212"), (1, "read", "nil", "2")]))
    assert "initial=0" in str(check(path, "register"))
    monkeypatch.setattr("killpoint.checking.hints.BASE_STEPS", 1)
    monkeypatch.setattr("killpoint.checking.hints.STEPS_PER_OPERATION", 0)
    verdict = check(path, "register")
    assert (verdict.status, "initial=0" in str(verdict)) == (Status.INVALID, False)


def test_multi_register_initial_values_are_given_or_inferred(tmp_path: Path) -> None:
    path = tmp_path / "history.edn"
    path.write_text(edn([(0, "txn", "[[:w :x 1]]", "[[:w :x 1]]"), (1, "txn", "[[:r :y nil]]", "[[:r :y 7]]")]))
    verdict = check(path, "multi-register")
    assert verdict.status is Status.VALID
    assert "nobody wrote 7 to 'y', so it is assumed to be the initial value" in verdict.reason
    assert "'y' holds None, not 7" in str(check(path, "multi-register", options={"initial": "nil"}))
    assert "But" not in check(path, "multi-register", options={"initial": "7"}).reason
    # Keyed transactions labelled read or write, as in Jepsen's YugaByte test.
    rows = [(0, "write", "[5 [[:w :x 1] [:w :y 2]]]"), (1, "read", "[5 [[:r :x 1] [:r :y 2]]]"), (1, "read", "[6 [[:r :x nil]]]")]
    path.write_text(edn([(process, function, value, value) for process, function, value in rows]))
    assert check(path, "multi-register").name == "Linearizable(MultiRegister by key)"


@pytest.mark.parametrize("end", ["ok", "fail"])
def test_the_initial_value_hint_survives_a_later_write_of_that_value(tmp_path: Path, end: str) -> None:
    """Jepsen's clients draw from a few values, so the initial value is often written later."""
    path = tmp_path / "history.edn"
    text = edn([(0, "read", "nil", "0"), (1, "write", "3", "3"), (1, "write", "0", "0")])
    path.write_text(text.replace(":ok :f :write :value 0", f":{end} :f :write :value 0"))
    verdict = check(path, "cas-register")
    assert verdict.evidence is not None
    assert "with the option initial=0 the history is valid" in verdict.evidence.lines[-1]


def test_rw_register_uses_the_initial_option(tmp_path: Path) -> None:
    path = tmp_path / "history.edn"
    path.write_text(edn([(0, "txn", "[[:r :x nil] [:w :y 5]]", "[[:r :x 0] [:w :y 5]]")]))
    assert check(path, "rw-register").status is Status.INVALID
    assert check(path, "rw-register", options={"initial": "0"}).status is Status.VALID
    path.write_text(edn([(0, "txn", "[[:r :x nil]]", "[[:r :x 0]]"), (0, "txn", "[[:w :x 0]]", "[[:w :x 0]]")]))
    assert check(path, "rw-register", options={"initial": "0"}).status is Status.UNKNOWN, "the 0 could be initial or written"


@pytest.mark.parametrize("which", RECORDED_WRONG)
def test_an_unwritten_value_names_its_failed_or_late_writer(tmp_path: Path, which: str) -> None:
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


def test_a_counter_core_does_not_misreport_the_initial_value(tmp_path: Path) -> None:
    """The first read alone refutes the second, but neither reveals the initial value."""
    path = tmp_path / "h.edn"
    path.write_text(edn([(1, "read", "nil", "1"), (1, "read", "nil", "0")]) + "\n{:process 0 :type :invoke :f :inc}")
    text = path.read_text().splitlines()
    path.write_text("\n".join([text[-1], *text[:-1]]))
    evidence = check(path, "counter").evidence
    assert evidence is not None
    assert evidence.lines[-2].endswith("cannot be placed: the counter is 1, while the read returned 0")
    path.write_text(edn([(1, "read", "nil", "1")]))
    evidence = check(path, "counter").evidence
    assert evidence is not None
    assert evidence.lines[0].endswith("the counter is 0, while the read returned 1; no call has changed the initial state")
