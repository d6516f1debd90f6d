"""The descriptors in use agree with the shipped `.proto`, with the public client and with grpcio's standard services."""

import os
import subprocess
import sys
from importlib.resources import files
from pathlib import Path

import pytest

pytest.importorskip("grpc_health")

from google.protobuf.descriptor_pb2 import FileDescriptorProto, FileDescriptorSet
from grpc_health.v1 import health_pb2
from grpc_reflection.v1alpha import reflection_pb2
from grpc_tools import protoc
from statehouse._generated.statehouse.v1 import statehouse_pb2 as public

from killpoint.model.statehouse import descriptors
from killpoint.model.statehouse import messages as m


def test_the_proto_file_compiles_to_the_descriptors_in_use(tmp_path: Path) -> None:
    folders = (files("killpoint.model.statehouse"), files("grpc_tools") / "_proto")
    assert protoc.main(["protoc", *(f"-I{folder}" for folder in folders), f"-o{tmp_path / 'set'}", "statehouse.proto"]) == 0
    (compiled,) = FileDescriptorSet.FromString((tmp_path / "set").read_bytes()).file
    assert compiled == descriptors.STATEHOUSE


def list_wire_facts(file: FileDescriptorProto) -> set[tuple[object, ...]]:
    """Return every field, enum value and method, without the options that do not reach the wire."""
    facts: set[tuple[object, ...]] = set()
    for message in (one for outer in file.message_type for one in (outer, *outer.nested_type)):
        for field in message.field:
            facts.add((message.name, field.name, field.number, field.type, field.type_name, field.label, field.HasField("oneof_index")))
        facts.update((enum.name, value.name, value.number) for enum in message.enum_type for value in enum.value)
    for service in file.service:
        for one in service.method:
            facts.add((file.package, service.name, one.name, one.input_type, one.output_type, one.client_streaming, one.server_streaming))
    return facts


@pytest.mark.parametrize(
    ("ours", "module", "different"),
    [
        (descriptors.HEALTH, health_pb2, set()),
        (descriptors.REFLECTION[1], reflection_pb2, set()),
        (descriptors.STATEHOUSE, public, {("ReplayEvent", "continued")}),
    ],
    ids=["health", "reflection", "statehouse"],
)
def test_the_descriptors_are_those_that_clients_use(ours, module, different) -> None:
    theirs = FileDescriptorProto.FromString(module.DESCRIPTOR.serialized_pb)
    unused = ("StatehouseError", "DetailsEntry")  # no method of the public service has this message
    assert {fact[:2] for fact in list_wire_facts(ours) ^ list_wire_facts(theirs) if fact[0] not in unused} == different


ROUND_TRIP = """
from killpoint.model.statehouse import messages as m
from statehouse._generated.statehouse.v1 import statehouse_pb2 as public
data = m.encode(m.WriteRequest(value={key: {"y": 1, "x": 2} for key in "qwertyuiop"}))
print(data.hex(), "".join(m.decode(m.WriteRequest, data).value), len(public.WriteRequest.FromString(data).value))
"""


@pytest.mark.parametrize("runtime", ["upb", "python"])
def test_another_process_writes_the_same_bytes_beside_the_public_client(runtime: str) -> None:
    environment = {**os.environ, "PROTOCOL_BUFFERS_PYTHON_IMPLEMENTATION": runtime}
    done = subprocess.run([sys.executable, "-c", ROUND_TRIP], env=environment, capture_output=True, text=True, check=True)
    data = m.encode(m.WriteRequest(value={key: {"y": 1, "x": 2} for key in "qwertyuiop"}))
    assert done.stdout.split() == [data.hex(), "qwertyuiop", "10"]
