"""Prints the schemas that Pydantic generates, each with a verdict on every value.

The verdicts are those of the jsonschema package, because Pydantic also converts values that its schemas reject.
"""

import itertools
import json
from dataclasses import dataclass, field
from decimal import Decimal
from enum import Enum
from typing import Annotated, Any, Literal

from jsonschema import Draft202012Validator
from pydantic import ByteSize, Field, TypeAdapter
from pydantic.json_schema import GenerateJsonSchema


class WithDecimalPatterns(GenerateJsonSchema):  # type: ignore[misc]
    """Since Pydantic 2.14, decimals have a pattern only on request."""

    def get_decimal_pattern(self, schema: Any) -> str:
        return str(self.build_decimal_pattern(schema))


class Speed(Enum):
    SLOW = "slow"
    FAST = "fast"


@dataclass
class Letter:
    kind: Literal["letter"]
    postage: Annotated[Decimal, Field(max_digits=4, decimal_places=2)]


@dataclass
class Parcel:
    kind: Literal["parcel"]
    speed: Speed | None = None
    contents: list["Parcel"] = field(default_factory=list)


TYPES: dict[str, object] = {
    "decimal": Decimal,
    "decimal with digits": Annotated[Decimal, Field(max_digits=3)],
    "decimal with places": Annotated[Decimal, Field(decimal_places=1)],
    "decimal with both": Annotated[Decimal, Field(max_digits=3, decimal_places=1, ge=0)],
    "decimal with only places": Annotated[Decimal, Field(max_digits=2, decimal_places=2)],
    "wide decimal": Annotated[Decimal, Field(max_digits=38, decimal_places=18, allow_inf_nan=False)],
    "decimal with infinity": Annotated[Decimal, Field(allow_inf_nan=True)],
    "size": ByteSize,
    "code": Annotated[str, Field(pattern=r"^[a-z]+\d?$", min_length=2, max_length=4)],
    "count": Annotated[int, Field(gt=0, le=2**63 - 1, multiple_of=7)],
    "set": Annotated[set[int], Field(min_length=1)],
    "tuple": tuple[int, str],
    "keys": dict[Annotated[str, Field(pattern="^k")], int],
    "union": Annotated[Letter | Parcel, Field(discriminator="kind")],
}

VALUES: list[object] = [
    *("".join(text) for length in range(5) for text in itertools.product("01.-e", repeat=length)),
    *("12.50", "+12.345", "001.500", "1E+3", "1.5E-7", "1_000", " 1 ", "1,5", "NaN", "-Infinity", "2 MiB", "slow"),
    *("9" * 20 + "." + "9" * 18, "9" * 21, "0." + "9" * 19),
    *(None, True, 0, 7, 7.0, -7, 12.5, 2**63 - 1, 2**63 + 6),
    *([], [1, 2], [1, 1.0], [1, "a"], [1, "a", 2], {}, {"k": 1}, {"k": "a"}),
    *({"kind": "letter", "postage": postage} for postage in ("12.50", "123.50", ".", 1.5)),
    *({"kind": "parcel", "contents": [{"kind": "parcel", "speed": speed}]} for speed in ("fast", "warp", None)),
]


def group(name: str, mode: str) -> dict[str, object]:
    schema = TypeAdapter(TYPES[name]).json_schema(mode=mode, schema_generator=WithDecimalPatterns)
    validator = Draft202012Validator(schema)
    return {
        "description": f"{name} for {mode}",
        "schema": {"$schema": GenerateJsonSchema.schema_dialect, **schema},
        "tests": [{"data": value, "valid": validator.is_valid(value)} for value in VALUES],
    }


print(json.dumps([group(name, mode) for name in TYPES for mode in ("validation", "serialization")]))
