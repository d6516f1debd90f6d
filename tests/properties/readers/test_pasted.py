"""A history that was pasted from a terminal or a web page reads like a clean one."""

import io

import pytest

from killpoint.properties.readers import pasted, read_history

HISTORIES = {
    "edn": '{:process 0, :type :invoke, :f :write, :value "a"}\n{:process 0, :type :ok, :f :write, :value "a"}\n',
    "json": '{"process": 0, "type": "invoke", "f": "write", "value": 1}\n{"process": 0, "type": "ok", "f": "write", "value": 1}\n',
    "log": "INFO  jepsen.util - 0 :invoke :cas [1 2]\nINFO  jepsen.util - 0 :ok :cas [1 2]\n",
    "csv": "process, type, f, value\n0, invoke, write, 1\n0, ok, write, 1\n",
}
PASTES = {
    "colours": lambda text: text.replace("invoke", "\x1b[01;31m\x1b[Kinvoke\x1b[m\x1b[K").replace("\n", "\x1b(B\x1b[0m\n"),
    "title and link": lambda text: "\x1b]0;title\x07" + text.replace("ok", "\x1b]8;;file\x1b\\ok\x1b]8;;\x1b\\"),
    "carriage returns": lambda text: text.replace("\n", "\r"),
    "no-break spaces": lambda text: text.replace(" ", "\u00a0"),
    "invisible characters": lambda text: "\u200b" + text.replace("\n", "\u202f\n\ufeff", 1),
}


@pytest.mark.parametrize("paste", PASTES)
@pytest.mark.parametrize("form", HISTORIES)
def test_a_pasted_history_has_the_same_operations(tmp_path, form, paste):
    (tmp_path / "clean").write_text(HISTORIES[form], encoding="utf-8")
    (tmp_path / "pasted").write_text(PASTES[paste](HISTORIES[form]), encoding="utf-8")
    assert list(read_history(tmp_path / "pasted").operations) == list(read_history(tmp_path / "clean").operations) != []


@pytest.mark.parametrize("block", range(1, 40))
def test_strings_keep_their_spaces_wherever_a_block_ends(monkeypatch, block):
    monkeypatch.setattr(pasted, "BLOCK", block)
    text = '[\u00a0"a\u00a0b",\u00a0\x1b[1m"\\"\u00a0",\u200b"\\\\",\u00a0"\u00e9"]' * 3
    cleaned = pasted.CleanedStream(io.BufferedReader(io.BytesIO(text.encode()))).read()
    assert cleaned.decode() == '[ "a\u00a0b", "\\"\u00a0","\\\\", "\u00e9"]' * 3
