"""A real daemon with grpcio's clients: large and concurrent replays, metadata, health and reflection."""

from collections.abc import Iterator

import pytest

pytest.importorskip("grpc")

import grpc
import trio
from daemons import daemon
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.message_factory import GetMessageClass
from grpc_health.v1 import health_pb2, health_pb2_grpc
from grpc_reflection.v1alpha import reflection_pb2
from grpc_reflection.v1alpha.proto_reflection_descriptor_database import ProtoReflectionDescriptorDatabase
from statehouse import Statehouse
from statehouse._generated.statehouse.v1 import statehouse_pb2 as pb
from statehouse._generated.statehouse.v1.statehouse_pb2_grpc import StatehouseServiceStub

from killpoint.model.statehouse import client as own
from killpoint.model.statehouse.messages import SERVICE

pytestmark = pytest.mark.slow

TIMEOUT = 20
Response = health_pb2.HealthCheckResponse


@pytest.fixture(scope="module")
def address(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    with daemon(tmp_path_factory.mktemp("grpcio"), STATEHOUSE_USE_MEMORY="1") as running:
        with Statehouse(url=running.address()) as client:
            for number in range(120):
                with client.begin_transaction() as tx:
                    tx.write(agent_id="long", key="k", value={"text": "x" * 100_000, "n": number})
        yield running.address()


@pytest.fixture
def channel(address: str) -> Iterator[grpc.Channel]:
    with grpc.insecure_channel(address) as opened:
        yield opened


def start_replay(channel: grpc.Channel) -> Iterator[pb.ReplayEvent]:
    return StatehouseServiceStub(channel).Replay(pb.ReplayRequest(agent_id="long"), timeout=TIMEOUT)


@pytest.mark.smoke
def test_concurrent_replays_on_one_connection_finish(channel: grpc.Channel) -> None:
    rows = zip(*(start_replay(channel) for _ in range(3)), strict=True)
    assert [[event.commit_ts for event in row] for row in rows] == [[number] * 3 for number in range(1, 121)]


def test_a_commit_over_four_mebibytes_is_replayed_by_both_clients(address: str) -> None:
    values = {f"k{number}": {"text": str(number) * size} for number, size in enumerate((3_999_000, 10, 2_000_000, 2_000_000, 500_000))}
    with Statehouse(url=address) as client:
        with client.begin_transaction() as tx:
            for key, value in values.items():
                tx.write(agent_id="large", key=key, value=value)
        parts = list(client.replay(agent_id="large"))
    assert len(parts) == 3
    assert len({(part.txn_id, part.commit_ts) for part in parts}) == 1
    assert [(one.key, one.value) for part in parts for one in part.operations] == list(values.items())

    async def replay() -> list[own.ReplayEvent]:
        async with own.Statehouse(address, patience=TIMEOUT) as client:
            return [event async for event in client.replay("large")]

    (whole,) = trio.run(replay)
    assert [(one.key, one.value) for one in whole.operations] == list(values.items())


@pytest.mark.parametrize(
    ("value", "reason"),
    [
        ({"text": "x" * 3_800_000, "numbers": [1] * 49_000}, "bytes in a response"),
        (dict.fromkeys(map(str, range(50_001)), 1), "more than 50000 values"),
    ],
    ids=["grows in protobuf", "many flat values"],
)
def test_a_value_that_the_public_client_could_not_read_is_refused(address: str, value: dict[str, object], reason: str) -> None:
    async def commit() -> None:
        async with own.Statehouse(address, patience=TIMEOUT) as client, client.begin_transaction(staged=False) as tx:
            await tx.write("refused", "k", value)

    with pytest.raises(own.StatehouseError, match=reason):
        trio.run(commit)
    with Statehouse(url=address) as client:
        assert list(client.replay(agent_id="refused")) == []


@pytest.mark.parametrize("size", [20_000, 100_000])
def test_large_metadata_fails_its_call_and_no_other(channel: grpc.Channel, size: int) -> None:
    replay, stub = start_replay(channel), StatehouseServiceStub(channel)
    next(replay)
    with pytest.raises(grpc.RpcError) as raised:
        stub.Health(pb.HealthRequest(), metadata=[("note", "x" * size)], timeout=TIMEOUT)
    assert raised.value.code() is grpc.StatusCode.RESOURCE_EXHAUSTED
    assert stub.Health(pb.HealthRequest(), timeout=TIMEOUT).status == "ok"
    assert sum(1 for _ in replay) == 119


def test_health_knows_the_server_and_its_service(channel: grpc.Channel) -> None:
    health = health_pb2_grpc.HealthStub(channel)
    for service in ("", SERVICE):
        assert health.Check(health_pb2.HealthCheckRequest(service=service), timeout=TIMEOUT).status == Response.SERVING
    assert sorted(health.List(health_pb2.HealthListRequest(), timeout=TIMEOUT).statuses) == ["", SERVICE]
    unknown = health_pb2.HealthCheckRequest(service="other")
    with pytest.raises(grpc.RpcError) as raised:
        health.Check(unknown, timeout=TIMEOUT)
    assert raised.value.code() is grpc.StatusCode.NOT_FOUND
    assert next(health.Watch(unknown, timeout=TIMEOUT)).status == Response.SERVICE_UNKNOWN


def test_a_watcher_sees_the_shutdown(tmp_path) -> None:
    with daemon(tmp_path) as running, grpc.insecure_channel(running.address()) as channel:
        watch = health_pb2_grpc.HealthStub(channel).Watch(health_pb2.HealthCheckRequest(), timeout=TIMEOUT)
        assert next(watch).status == Response.SERVING
        assert running.end() == 0
        assert [response.status for response in watch] == [Response.NOT_SERVING]


def test_reflection_is_enough_to_call_the_daemon(channel: grpc.Channel) -> None:
    database = ProtoReflectionDescriptorDatabase(channel)
    pool = DescriptorPool(database)
    services = {name: pool.FindServiceByName(name) for name in database.get_services()}
    assert len(services) == 4
    method = services[SERVICE].methods_by_name["GetState"]
    request = GetMessageClass(method.input_type)(agent_id="long", key="k")
    answer = channel.unary_unary(f"/{SERVICE}/GetState")(request.SerializeToString(), timeout=TIMEOUT)
    assert GetMessageClass(method.output_type).FromString(answer).value["n"] == 119


@pytest.mark.parametrize("version", ["v1", "v1alpha"])
def test_a_reflection_stream_continues_after_an_unknown_symbol(channel: grpc.Channel, version: str) -> None:
    call = channel.stream_stream(
        f"/grpc.reflection.{version}.ServerReflection/ServerReflectionInfo",
        reflection_pb2.ServerReflectionRequest.SerializeToString,
        reflection_pb2.ServerReflectionResponse.FromString,
    )
    symbols = ("no.Such", f"{SERVICE}.Nothing", f"{SERVICE}.Replay", "statehouse.v1.Operation.key")
    answers = list(call((reflection_pb2.ServerReflectionRequest(file_containing_symbol=name) for name in symbols), timeout=TIMEOUT))
    assert [answer.error_response.error_code for answer in answers] == [5, 5, 0, 0]
    assert [len(answer.file_descriptor_response.file_descriptor_proto) for answer in answers] == [0, 0, 2, 2]
