"""The upper bound of a consumer group's delivery rate. A slow machine only makes the times longer, so it cannot break the bound."""

from dataclasses import dataclass, field

# Each broker group may deliver the messages of this time at once, and one more.
BURST_SECONDS = 0.1


@dataclass
class Deliveries:
    """The answers that a consumer group got, one after another, since its rate was set."""

    # The number of messages, and the times between which the broker delivered them.
    answers: list[tuple[int, float, float]] = field(default_factory=list)

    def add(self, count: int, earliest: float, latest: float) -> None:
        self.answers.append((count, earliest, latest))

    def clear(self) -> None:
        self.answers.clear()

    def excess(self, per_second: float, broker_groups: int) -> str | None:
        """Describes a time with too many deliveries that ends with the last answer."""
        total, end = 0, self.answers[-1][2]
        for count, earliest, _ in reversed(self.answers):
            total += count
            if total > per_second * (end - earliest) + broker_groups * (per_second * BURST_SECONDS + 1):
                return f"{total} in {end - earliest:.2f} s"
        return None
