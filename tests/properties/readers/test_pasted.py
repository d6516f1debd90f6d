"""A history that was pasted from a terminal or a web page reads like a clean one, or the error names the cause."""

import pytest

from killpoint.properties.readers import ReadError, read_history

HISTORIES = {
    "edn": '; one write\n{:process 0, :type :invoke, :f :write, :value "a"}\n{:process 0, :type :ok, :f :write, :value "a"}\n',
    "json": '{"process": 0, "type": "invoke", "f": "write", "value": 1}\n{"process": 0, "type": "ok", "f": "write", "value": 1}\n',
    "log": "INFO  jepsen.util - 0 :invoke :cas [1 2]\nINFO  jepsen.util - 0 :ok :cas [1 2]\n",
    "csv": "process, type, f, value\n0, invoke, write, 1\n0, ok, write, 1\n",
}
PASTES = {
    "colour code": lambda text: text.replace("ok", "\x1b[01;31m\x1b[Kok\x1b[m\x1b[K"),
    "control sequence": lambda text: text.replace("\n", "\x1b(B\x1b[0m\n"),
    "carriage return": lambda text: text.replace("\n", "\r"),
    "unusual space": lambda text: text.replace(" ", "\u00a0"),
    "invisible character": lambda text: text.replace("\n", "\n\u200b"),
}


def read(tmp_path, text):
    (path := tmp_path / "history").write_bytes(text.encode())
    return list(read_history(path).operations)


def read_or_explain(tmp_path, text):
    try:
        return read(tmp_path, text)
    except ReadError as error:
        return error.what


@pytest.mark.parametrize("paste", PASTES)
@pytest.mark.parametrize("form", HISTORIES)
def test_a_pasted_history_has_the_same_operations_or_an_error_with_the_cause(tmp_path, form, paste):
    pasted = read_or_explain(tmp_path, PASTES[paste](HISTORIES[form]))
    if isinstance(pasted, str):
        assert paste in pasted or "\\x1b[01;31m" in pasted or "control character" in pasted
    else:
        assert pasted == read(tmp_path, HISTORIES[form]) != []


def test_a_table_may_end_its_lines_with_carriage_returns(tmp_path):
    assert read(tmp_path, HISTORIES["csv"].replace("\n", "\r")) == read(tmp_path, HISTORIES["csv"])


def test_a_logger_may_colour_its_prefix_and_its_other_lines(tmp_path):
    coloured = HISTORIES["log"].replace("INFO", "\x1b[34mINFO\x1b[0m") + "INFO  jepsen.db - \x1b[1mstopped\x1b[0m\n"
    assert read(tmp_path, coloured) == read(tmp_path, HISTORIES["log"])


@pytest.mark.parametrize("value", ["\x1b[31mred", "a\u00a0b", "\u200ba", "a\0", " a ", "a\u00ad"])
@pytest.mark.parametrize(
    "template",
    [
        '{:process 0, :type :invoke, :f :write, :value "%s"}\n',
        'INFO  jepsen.util - 0 :invoke :write "%s"\n',
        'process,type,f,value\n0,invoke,write,"%s"\n',
    ],
)
def test_the_text_inside_a_value_is_never_changed(tmp_path, template, value):
    assert read(tmp_path, template % value)[0].argument == value
