"""The index under randomly generated crashes."""

import pytest
from effort import effort

from killpoint import machine
from killpoint.model.shardex.scenario import ShardexScenario

pytest.importorskip("numpy")

pytestmark = pytest.mark.medium

TestShardexInvariants = machine(ShardexScenario, examples=effort(10, 300)).TestCase
