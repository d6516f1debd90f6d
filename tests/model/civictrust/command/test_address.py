"""`civictrust address` gives the address of a removed node to its successor."""

import shutil

import pytest
from clusters import cluster
from msgspec.structs import replace

from killpoint.model.civictrust.command.installation import CLUSTER, NODE, Cluster, Node, read, write


@pytest.mark.medium
@pytest.mark.parametrize("name", ["n3", "n4"])
def test_only_a_removed_node_gives_up_its_address(tmp_path, name):
    with cluster(tmp_path, start=False) as made:
        before = read(tmp_path / CLUSTER, Cluster)
        address = before.nodes["n3"]
        shutil.rmtree(tmp_path / "n3")
        early = made.run("address", f"{name}={address}")
        assert "civictrust members remove" in early.output + early.complaint
        assert not (tmp_path / name).exists()
        write(tmp_path / CLUSTER, replace(before, member_changes={"n3": False}))
        assert made.run("address", f"{name}={address}").code == 0
    expected = {"n1": before.nodes["n1"], "n2": before.nodes["n2"], name: address}
    assert read(tmp_path / CLUSTER, Cluster).nodes == read(tmp_path / "n1" / NODE, Node).nodes == expected
    assert read(tmp_path / name / NODE, Node).listen == address
