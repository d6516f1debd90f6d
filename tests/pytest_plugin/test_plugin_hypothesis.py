"""Hypothesis's options, the seed, the Replay line and scripted clusters, as pytest's users meet them."""

import re
import shlex
import shutil
from pathlib import Path

import pytest

pytest_plugins = ["pytester"]

SYSTEMS = Path(__file__).resolve().parents[1] / "testing" / "small_systems.py"
HEAD = "from small_systems import *\nfrom killpoint import *\n"


@pytest.fixture
def project(pytester, monkeypatch):
    monkeypatch.setenv("KILLPOINT_SHRINKING", "0")
    pytester.makeini("[pytest]\naddopts = -p no:cacheprovider\nfilterwarnings = error\n")
    shutil.copy(SYSTEMS, pytester.mkdir("sub"))
    return pytester


def write_test(project, body):
    (project.path / "sub" / "test_it.py").write_text(HEAD + body)


@pytest.mark.slow
def test_a_profile_a_seed_and_statistics_are_honoured(project):
    project.makeconftest("from hypothesis import settings\nsettings.register_profile('few', max_examples=7, deadline=900)")
    write_test(project, "TestA = machine(Correct).TestCase\nclass B(ClusterMachine):\n    scenario = Correct\nTestB = B.TestCase")
    result = project.runpytest_subprocess("--hypothesis-profile=few", "--hypothesis-seed=5", "--hypothesis-show-statistics", "-v")
    result.assert_outcomes(passed=2, warnings=2)
    text = result.stdout.str()
    assert set(re.findall(r"--killpoint-seed=(\d+)", text)) == {"5"}
    assert len(re.findall(r"Test[AB]: 7 schedules", text)) == text.count("7 passing, 0 failing") == 2
    assert len(re.findall(r"%, fault: partition", text)) == 2
    assert re.search(r"%, nemesis: \w", text)
    assert text.count("new situations") == 2


@pytest.mark.slow
def test_the_seed_is_in_quiet_output_and_junit_and_the_replay_line_works_from_other_folders(project, monkeypatch):
    write_test(project, "TestStale = machine(StaleReads).TestCase")
    text = project.runpytest_subprocess("-q", "--junitxml=report.xml").stdout.str()
    (seed,) = set(re.findall(r"seed\W+(\d+)", text))
    assert f'<property name="killpoint_seed" value="{seed}"' in (project.path / "report.xml").read_text()

    def paste(output, folder):
        monkeypatch.chdir(folder)
        line = re.search(r"^Replay: +pytest (.*)$", output, re.MULTILINE)[1]
        again = project.runpytest_subprocess(*shlex.split(line)).stdout.str()
        assert "Replayed: " in again
        return again

    from_subfolder = paste(text, project.path / "sub")
    paste(from_subfolder, project.mkdir("elsewhere"))


@pytest.mark.medium
def test_a_cluster_that_a_test_leaves_open_is_checked_and_saved(project):
    write_test(
        project,
        "def test_final():\n    Cluster(Stuck).kill('n1')\n"
        "def test_assert():\n    assert Cluster(Correct).call('read') == 1\n"
        "import pytest\n@pytest.fixture\ndef returned():\n    return Cluster(Stuck)\n"
        "@pytest.fixture(scope='module')\ndef shared():\n    return Cluster(Stuck)\n"
        "def test_returned(returned):\n    returned.kill('n1')\n"
        "def test_shared(shared):\n    shared.kill('n1')\n"
        "def test_shared_again(shared):\n    shared.advance(1)\n"
        "def test_fine():\n    Cluster(Correct).call('write')\n",
    )
    result = project.runpytest_subprocess()
    result.assert_outcomes(failed=3, passed=3, errors=1)
    result.stdout.fnmatch_lines(["*Progress fails*", "*replay .killpoint/scripts/test_final-*", "*replay .killpoint/scripts/test_assert-*"])
    assert "cluster.py" not in result.stdout.str()


@pytest.mark.slow
def test_a_schedule_whose_faults_are_no_longer_injected_is_reported(project):
    script = "c = Cluster(Correct); c.kill('n1', at='before-store'); c.start('write'); c.finish(); c.save('tests/schedules/kept.json')"
    (project.path / "sub" / "make.py").write_text(HEAD + script)
    assert project.runpython(project.path / "sub" / "make.py").ret == 0
    systems = project.path / "sub" / SYSTEMS.name
    systems.write_text(systems.read_text().replace("before-store", "renamed"))
    write_test(project, "TestKept = machine(Correct, examples=1).TestCase")
    result = project.runpytest_subprocess("-q")
    result.stdout.fnmatch_lines(["*unknown ?stale-schedule?: *kept.json: *no longer tests anything*scenario*"])
    project.runpytest_subprocess("--killpoint-replay=tests/schedules/kept.json").assert_outcomes(skipped=1)


@pytest.mark.slow
def test_a_slow_property_is_named_and_fails_nothing(project):
    project.makeconftest("from killpoint.explore.campaign import check_timeout as timer\ntimer._SLOW_SECONDS = timer._SLOW_SHARE = 0")
    write_test(project, "TestA = machine(Correct, examples=5).TestCase")
    result = project.runpytest_subprocess("-q")
    result.assert_outcomes(passed=1)
    assert re.search(r"note: \S+TestA: .*the property Linearizable\S* took [\d.]+ s of", result.stdout.str())
