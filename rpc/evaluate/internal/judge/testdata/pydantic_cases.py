"""Prints the schemas of some Pydantic models, with Pydantic's verdict on each sample answer.

    python pydantic_cases.py > pydantic.jsonl
"""

import json
import re
from datetime import date, datetime, timedelta
from decimal import Decimal
from enum import Enum, IntEnum
from typing import Annotated, Any, Literal, NamedTuple, NotRequired, TypedDict
from uuid import UUID

import pydantic
from pydantic import BaseModel, ConfigDict, Field, HttpUrl, JsonValue, TypeAdapter, ValidationError, create_model


class Cat(BaseModel):
    kind: Literal["cat"]
    lives: int = Field(ge=1, le=9)


class Dog(BaseModel):
    kind: Literal["dog", "puppy"]
    name: str | None = None


class Tree(BaseModel):
    name: str
    children: list[Tree] = []


class Sum(BaseModel):
    op: Literal["+"]
    args: list[Expression]


class Product(BaseModel):
    op: Literal["*"]
    args: list[Expression]


class Minimum(BaseModel):
    op: Literal["min"]
    args: list[Expression]


type Expression = Annotated[Sum | Product | Minimum, Field(discriminator="op")] | int


class Closed(BaseModel):
    model_config = ConfigDict(extra="forbid")
    user_id: int = Field(alias="userId", description="Who asked", examples=[7], deprecated=True)


class Page[T](BaseModel):
    items: list[T]


class 住所(BaseModel):
    都市: str = Field(min_length=2)


class Mood(Enum):
    GLAD = "glücklich"
    SAD = "traurig"


class Priority(IntEnum):
    LOW = 1
    HIGH = 2


class Point(NamedTuple):
    x: float
    y: float


class Movie(TypedDict):
    title: str
    year: NotRequired[int]


def text(pattern: str | re.Pattern[str]) -> Any:
    return Annotated[str, Field(pattern=pattern)]


def nested(leaf: Any) -> Any:
    for _ in range(30):
        leaf = {"args": [leaf, 1], "op": "min"}
    return leaf


# Each model has one member, "value". Its type is followed by samples of it.
MODELS: dict[str, list[Any]] = {
    "cents": [Annotated[float, Field(multiple_of=0.01)], 19.99, 0.07, 5, 1234567.89, 19.995],
    "tenths": [Annotated[float, Field(multiple_of=0.1, gt=0, lt=1)], 0.7, 0.3, 0.25, 0, 1],
    "integer": [int, 3, 3.0, -(10**30), 3.5, None, "three"],
    "64 bits": [Annotated[int, Field(le=2**63 - 1)], 2**63 - 1, 2**63],
    "large multiple": [Annotated[int, Field(multiple_of=2)], 2**60, 2**60 + 1],
    "decimal": [Decimal, 19.99, "19.99", "-0.5", []],
    "price": [Annotated[Decimal, Field(max_digits=5, decimal_places=2, ge=0)], 19.99, "19.99", -1],
    "boolean": [bool, True, None, 2],
    "length": [Annotated[str, Field(min_length=2, max_length=3)], "日本語", "😀😀😀", "😀", "four"],
    "word": [text(r"^\w+$"), "José", "Jose\u0301", "हिन्दी", "می\u200cروم", "a_1", "a b", "abc\n", "½", ""],
    "word in a class": [text(r"^[\w.-]+@[\w-]+\.\w{2,}$"), "zoë.b@bücher.de", "a+b@c.de"],
    "letters": [text(r"^[^\W\d_]+$"), "Ærø", "Иван", "a1", "a_", "a٣", "a-b"],
    "digits": [text(r"^\d{3}\D$"), "123x", "١٢٣x", "１２３円", "123٤"],
    "spaces": [text(r"^\S+\s\S+$"), "a b", "山田\u3000太郎", "a\u00a0b", "ab", "a\u3000 b"],
    "any character": [text(r"^[\s\S]{2}$"), "\n\x00", "😀\u2028", "abc"],
    "boundary": [text(r"\bcafé\b"), "un café noir", "café", "cafés", "écafé"],
    "no boundary": [text(r"(?P<end>\Bé[[:digit:]]?)$"), "café", "çé1", " é", "çé٣", "café\n"],
    "escapes": [text(r"^[\u4e00-\u9fa5]+\u{1F600}?\U0001F601?$"), "你好", "你好😀😁", "abc"],
    "escaped backslash": [text(r"^\\w\\u0041\[\d\]$"), "\\w\\u0041[٣]", "éA[1]"],
    "script": [text(r"^\p{Greek}+\pL$"), "αβc", "abc"],
    "flags": [text(r"(?i)^ärger$"), "ÄRGER", "arger"],
    "verbose": [text(r"(?x) ^ \d+ - \w+ $"), "1-é", "1 - é"],
    "sentence": [text(r"^(\w+\s?)+$"), "viele schöne Wörter", "ein sehr langer Satz mit vielen Wörtern " * 3 + "!"],
    "lookahead": [text(re.compile(r"^(?=.*\d)(?!.*\s)\w{4,}$")), "süß1", "süße", "a 123"],
    "backreference": [text(re.compile(r"^(?P<c>\w)(?P=c)$")), "éé", "éa"],
    "literal": [Literal["a", 1, None], "a", 1, None, "b"],
    "enum": [Mood, "glücklich", "GLAD"],
    "integer enum": [Priority, 2, 3],
    "optional": [Annotated[str, Field(max_length=1)] | None, None, "a", "ab", 1],
    "union": [Cat | list[int], [1], {"kind": "cat", "lives": 9}, {"kind": "cat"}, ["a"]],
    "tagged union": [
        Annotated[Cat | Dog, Field(discriminator="kind")],
        {"kind": "cat", "lives": 3},
        {"kind": "puppy"},
        {"kind": "cat", "lives": 10},
        {"kind": "fish"},
        {},
    ],
    "tree": [Tree, {"name": "a", "children": [{"name": "b", "children": []}]}, {"name": "a", "children": [{}]}],
    "recursive tagged union": [Expression, nested(2), nested({"op": "-", "args": []})],
    "closed": [Closed, {"userId": 1}, {"user_id": 1}, {"userId": 1, "more": 2}],
    "generic": [Page[Dog], {"items": [{"kind": "dog", "more": 1}]}, {"items": [1]}],
    "names in Japanese": [住所, {"都市": "東京"}, {"都市": "津"}],
    "list": [Annotated[list[float], Field(min_length=1, max_length=2)], [1, 2.5], [], [1, 2, 3]],
    "set": [set[int], [1, 2], ["a"]],
    "tuple": [tuple[int, str], [1, "a"], [1], [1, "a", 2], ["a", 1]],
    "named tuple": [Point, [1, 2.5], [1]],
    "typed dict": [Movie, {"title": "Ran"}, {"year": 1985}],
    "dict": [dict[Mood, list[int]], {"traurig": [1]}, {"froh": []}, {"traurig": 1}],
    "dict with a pattern": [dict[text(r"^\w+$"), int], {"größe": 1}, {"größe": "x"}],  # type: ignore[misc]
    "any JSON": [tuple[JsonValue], [{"a": [None]}], []],
    "times": [tuple[date, datetime, timedelta], ["2027-01-09", "2027-01-09T10:00:00", "P1D"], [[], [], []]],
    "identifiers": [tuple[UUID, HttpUrl], ["0" * 32, "https://例え.example/ä"], ["0" * 32, ""]],
}

# Pydantic's verdict on these samples does not follow from its schema.
BEYOND_THE_SCHEMA: dict[str, list[Any]] = {
    "converted string": [int, "3"],
    "removed duplicate": [set[int], [1, 1]],
    "rounding error": [Annotated[float, Field(multiple_of=0.1)], 0.1 + 0.2],
    "format": [date, "tomorrow"],
    "digits of a decimal": [Annotated[Decimal, Field(decimal_places=2)], 19.999],
    "key without the pattern": [dict[text(r"^\w+$"), int], {"a b": 1}],  # type: ignore[misc]
}


def verdict(adapter: TypeAdapter[Any], sample: Any) -> dict[str, Any]:
    answer = json.dumps({"value": sample}, ensure_ascii=False)
    try:
        adapter.validate_json(answer)
    except ValidationError:
        return {"answer": answer, "valid": False}
    return {"answer": answer, "valid": True}


for name, (annotation, *samples) in (MODELS | BEYOND_THE_SCHEMA).items():
    model: TypeAdapter[Any] = TypeAdapter(create_model("Answer", value=(annotation, ...)))
    case = {
        "name": name,
        "version": pydantic.VERSION,
        "differs": name in BEYOND_THE_SCHEMA,
        "schema": model.json_schema(),
        "samples": [verdict(model, sample) for sample in samples],
    }
    print(json.dumps(case, ensure_ascii=False))
