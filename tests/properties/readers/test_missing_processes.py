"""Operations without a process, as in the examples of Elle and elle-cli, are accepted if they are unambiguous."""

import io

import pytest

from killpoint.checking import ReadError, check
from killpoint.properties.readers.files import decode

OF_ELLE_CLI = """
{:index 1, :type :invoke :f :read   :value nil}
{:index 2, :type :invoke :f :write  :value 425}
{:index 3, :type :ok     :f :write  :value 425}
{:index 4, :type :ok     :f :read   :value #{2 10}}
"""


def test_a_completion_pairs_with_the_matching_invocation(tmp_path) -> None:
    (tmp_path / "h.edn").write_text(OF_ELLE_CLI)
    one, other = decode(io.BytesIO(OF_ELLE_CLI.encode()), "h").operations
    assert (one.invoked, one.completed, other.invoked, other.completed) == (0, 3, 1, 2)
    assert one.process != other.process
    assert check(tmp_path / "h.edn", "causal-reverse").status == "invalid"


def test_transactions_are_paired_by_their_micro_operations() -> None:
    text = """[{"type":"invoke","value":[["append",1,2],["r",3,null]]},{"type":"invoke","value":[["append",1,4],["r",3,null]]},
               {"type":"ok","value":[["append",1,4],["r",3,[]]]},{"type":"info","value":[["append",1,2],["r",3,null]]}]"""
    one, other = decode(io.BytesIO(text.encode()), "h").operations
    assert (one.outcome, other.outcome) == ("info", "ok")


@pytest.mark.parametrize(
    ("text", "line", "said"),
    [
        ('{"type":"ok","value":[["r","x",[1]]]}\n{"type":"invoke","process":1,"value":[["r","x",null]]}', 2, "completions precede it"),
        ('{"type":"ok","pid":1,"value":[["r","x",[1]]]}', None, "in the field pid?"),
        ('{"type":"ok","f":"write","value":1}', 1, "needs a :process"),
        ('{"type":"invoke","f":"read"}\n{"type":"invoke","f":"read"}\n{"type":"ok","f":"read","value":1}', 3, "each read needs a process"),
        ('{"type":"invoke","f":"read"}\n{"type":"ok","f":"write","value":1}', 2, "needs a :process"),
        ('{"type":"invoke","f":"acquire"}', 1, "needs a :process"),
        ('{"type":"ok","process":1,"f":"write","value":1}', 1, "never invoked"),
    ],
)
def test_a_required_process_is_reported_as_missing(text: str, line: int | None, said: str) -> None:
    with pytest.raises(ReadError, match=said.replace("?", r"\?")) as raised:
        decode(io.BytesIO(text.encode()), "h")
    assert raised.value.line == line
