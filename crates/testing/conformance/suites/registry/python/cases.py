"""The records that serializers and Milena exchange."""

from dataclasses import dataclass
from pathlib import Path

SCHEMAS = Path(__file__).resolve().parent.parent / "schemas"
ENDINGS = {"AVRO": "avsc", "JSON": "json", "PROTOBUF": "proto"}


@dataclass(frozen=True)
class Case:
    name: str
    format: str
    # Empty if the serializer derives the schema from the value.
    file: str
    clients: tuple[str, ...]
    # What `milena consume --decode` prints, and `milena produce --schema` takes.
    plain: dict[str, object]
    # What the programs get.
    value: dict[str, object] | None
    # The name of a schema that this one needs, and its file.
    reference: tuple[str, str] | None = None
    message: str = ""

    def produce(self) -> list[str]:
        """The arguments with which Milena encodes it."""
        return ["produce", self.name, "--schema", "latest", *(["--message", self.message] if self.message else [])]


ALL = ("Python", "Go", "Node", "Java")
# Flink's jar has Confluent's client for Avro only.
NOT_JAVA = ("Python", "Go", "Node")
DERIVING = ("Go", "Node")

AVRO: dict[str, object] = {
    "code": "zürich-1",
    # The largest that JavaScript's library takes.
    "serial": 2**52 + 1,
    "kilos": 2.5,
    "speed": "FAST",
    "note": "fragile",
    "stops": ["Bern", "Chur"],
    "stamps": {"blue": -3},
    "seal": "AP8=",
    "sent": "2024-02-29T12:00:00.123Z",
    "fee": 12.34,
}
SIMPLE: dict[str, object] = {"code": "zürich-1", "kilos": 2.5, "stops": ["Bern", "Chur"]}
LABEL: dict[str, object] = {"code": "zürich-1", "to": {"city": "Chur"}}
PROTOBUF: dict[str, object] = {
    "code": "zürich-1",
    "serial_number": 2**63 - 1,
    "speed": "FAST",
    "note": "",
    "floors": [-1, 3],
    "stamps": {"blue": -3},
    "seal": "AP8=",
    "sent": "2024-02-29T12:00:00.123Z",
    "to": {"city": "Chur"},
    "cash": False,
}
SHELF: dict[str, object] = {"level": 2, "first_stop": {"city": "Bern"}}
RAMP: dict[str, object] = {"level": 2}
DOOR: dict[str, object] = {"open": True}

# Node does not count the entry of a map among the nested messages, and Python and Go do. No record suits all three.
UNREADABLE = {("Node", "protobuf-behind-map")}

# Go registers a text with all maps in front of the nested messages, and takes the index from the original file.
IN_ORDER = ("Python", "Node")

CASES = [
    Case("avro", "AVRO", "parcel.avsc", ALL, AVRO, None),
    Case("avro-reference", "AVRO", "label.avsc", ALL, LABEL, LABEL, ("post.Address", "address.avsc")),
    Case("avro-derived", "AVRO", "", DERIVING, SIMPLE, SIMPLE),
    Case("json", "JSON", "parcel.json", NOT_JAVA, SIMPLE, SIMPLE),
    Case("json-reference", "JSON", "label.json", NOT_JAVA, LABEL, LABEL, ("address.json", "address.json")),
    Case("json-derived", "JSON", "", DERIVING, SIMPLE, SIMPLE),
    Case(
        "protobuf",
        "PROTOBUF",
        "parcel.proto",
        NOT_JAVA,
        PROTOBUF,
        PROTOBUF | {"serial_number": str(2**63 - 1)},
        message="post.Parcel",
    ),
    Case("protobuf-nested", "PROTOBUF", "parcel.proto", NOT_JAVA, SHELF, SHELF, message="post.Van.Shelf"),
    Case("protobuf-before-map", "PROTOBUF", "depot.proto", IN_ORDER, RAMP, RAMP, message="post.Depot.Ramp"),
    Case("protobuf-behind-map", "PROTOBUF", "depot.proto", IN_ORDER, DOOR, DOOR, message="post.Depot.Door"),
]
