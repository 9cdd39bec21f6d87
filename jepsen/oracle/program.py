"""Programs as text: one step on each line, such as `send topic=a number=7 key=k1`. The first step describes the cluster."""

from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True)
class Step:
    name: str
    arguments: dict[str, Any]

    def __getitem__(self, name: str) -> Any:
        """The value of an argument, or None."""
        return self.arguments.get(name)

    def __str__(self) -> str:
        return " ".join([self.name, *(f"{name}={value}" for name, value in self.arguments.items())])


Program = list[Step]


def step(name: str, **arguments: Any) -> Step:
    """Leaves out arguments that are None."""
    return Step(name, {key: value for key, value in arguments.items() if value is not None})


def parse(text: str) -> Program:
    lines = filter(None, (line.partition("#")[0].split() for line in text.splitlines()))
    return [Step(name, dict(map(_argument, words))) for name, *words in lines]


def _argument(word: str) -> tuple[str, Any]:
    name, value = word.split("=", 1)
    return name, int(value) if value.isdigit() else {"True": True, "False": False}.get(value, value)
