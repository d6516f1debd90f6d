"""No command reports success on an index whose log has lost acknowledged transactions."""

import json
import os
import shutil

import pytest
from indexes import SMALL, documents_in, made, posting

from killpoint.model.shardex import Config, CrashRecovery, DamageError, DirectoryError, Shardex, Verifier
from killpoint.model.shardex.command import main
from killpoint.model.shardex.flushing import Flush

IN_LOG = Config(vector_size=6, pending=1000, segment_size=512)
COUNT = 14


@pytest.fixture(scope="module")
def killed(tmp_path_factory):
    """Create the index of a killed process, with all transactions in four log segments."""
    folder = tmp_path_factory.mktemp("killed")
    with Shardex.create(folder / "open", IN_LOG) as index:
        for document in range(COUNT):
            index.add_postings([posting(document)])
        return shutil.copytree(folder / "open", folder / "copy")


@pytest.fixture
def index(killed, tmp_path):
    return shutil.copytree(killed, tmp_path / "index")


def list_segments(index):
    return sorted((index / "log").glob("*.kwl"))


def zero_tail(path):
    os.truncate(path, 32)
    os.truncate(path, 512)


DAMAGE = {
    "newest cut": lambda index: os.truncate(list_segments(index)[-1], 150),
    "newest emptied": lambda index: os.truncate(list_segments(index)[-1], 0),
    "newest zeroed": lambda index: zero_tail(list_segments(index)[-1]),
    "newest missing": lambda index: list_segments(index)[-1].unlink(),
    "middle missing": lambda index: list_segments(index)[1].unlink(),
    "oldest missing": lambda index: list_segments(index)[0].unlink(),
    "folder missing": lambda index: shutil.rmtree(index / "log"),
}


def read_files(index):
    return {path: path.read_bytes() for path in index.rglob("*") if path.is_file()}


@pytest.mark.parametrize("what", DAMAGE)
def test_every_command_reports_the_loss(index, what, capsys):
    DAMAGE[what](index)
    before = read_files(index)
    assert main(["verify", str(index), "--json"]) == 1
    assert str(index / "log") in json.loads(capsys.readouterr().out)["wrong"][0]
    for command, *more in (["recover", "--strict"], ["search", "[1,1,1,1,1,1]"], ["stats"], ["remove", "1"]):
        assert main([command, str(index), *more]) == 3
        assert "shardex recover" in capsys.readouterr().err
    assert read_files(index) == before, "a refusal changes nothing, not even the lock"
    assert main(["recover", str(index)]) == 1
    with Shardex.open(index) as opened:
        (lost,) = opened.lost
        assert sorted(documents_in(opened)) == [one for one in range(COUNT) if not lost.first <= one + 1 <= (lost.last or COUNT)]
        assert opened.add_postings([posting(99)]) > COUNT
    capsys.readouterr()
    assert main(["verify", str(index)]) == 0
    assert "no problems found" not in capsys.readouterr().out


@pytest.mark.parametrize("what", DAMAGE)
def test_an_interrupted_recovery_does_not_forget_the_loss(index, what, monkeypatch):
    def interrupt(*_):
        raise KeyboardInterrupt

    DAMAGE[what](index)
    with monkeypatch.context() as patched:
        patched.setattr(Flush, "run", interrupt)
        first = CrashRecovery(index)
        with pytest.raises(KeyboardInterrupt):
            first.recover()
    second = CrashRecovery(index)
    with second.recover() as opened:
        assert opened.lost == second.statistics.lost
        assert [(one.first, one.last) for one in opened.lost] == [(one.first, one.last) for one in first.statistics.lost] != []


def test_an_index_without_a_mark_opens_and_verify_lists_skipped_checks(index):
    (index / "log.end").unlink()
    found = Verifier(index).run()
    assert (found.wrong, found.postings, len(found.unchecked)) == ((), COUNT, 1)
    Shardex.open(index).close()
    assert Verifier(index).run().unchecked == ()


@pytest.mark.parametrize("what", ["newest cut", "middle missing", "oldest missing", "folder missing"])
def test_most_losses_are_found_without_a_mark(index, what):
    (index / "log.end").unlink()
    DAMAGE[what](index)
    assert Verifier(index).run().wrong
    for _ in range(2):
        with pytest.raises(DamageError):
            Shardex.open(index)


def test_validation_reads_the_log_again(index):
    with Shardex.open(index) as opened:
        list_segments(index)[-1].unlink()
        assert "the newest segment is missing" in CrashRecovery(index).validate_consistency(opened)[0]


@pytest.mark.parametrize("damage", [lambda path: path.write_bytes(b""), lambda path: path.unlink()], ids=["emptied", "missing"])
def test_lost_manifests_fail_verify_and_are_not_built_over(tmp_path, damage):
    made(tmp_path / "index", range(30)).close()
    for path in (tmp_path / "index").glob("manifest*"):
        damage(path)
    assert main(["verify", str(tmp_path / "index")]) == 1
    with pytest.raises(DirectoryError):
        Shardex.create(tmp_path / "index", SMALL)
