"""Random messages that a broker of RocketMQ stores."""

from random import Random

PLAIN = "abcXYZ019_-"
# Bytes 1 and 2 separate the properties, so no text has them.
ALPHABETS = (PLAIN, PLAIN, PLAIN + " ", PLAIN + "|*,;:=%@#'\"\\/{}", PLAIN + "\0\3\t\n\r\x1b\x7f", PLAIN + "äß订单\u00a0\u2028😀")
TAGS = ("a", "b", "c", "ab", "a b", "订单", "A")


def text(random: Random, longest: int = 20) -> str:
    return "".join(random.choices(random.choice(ALPHABETS), k=random.randint(1, longest)))


def body(random: Random) -> bytes:
    return random.randbytes(random.choice((1, 10, 50, 1000, 5000)))


def flag(random: Random) -> int:
    return random.choice((0, 0, 1, random.randint(-2**31, 2**31 - 1)))


def properties(random: Random) -> dict[str, object]:
    """The names of the user's properties start with `u`, so none is a name of the broker."""
    chosen: dict[str, object] = {f"u{text(random, 8)}": text(random, random.choice((5, 40, 400))) for _ in range(random.randrange(5))}
    if random.random() < 0.7:
        chosen["TAGS"] = text(random)
    if random.random() < 0.7:
        chosen["KEYS"] = " ".join(text(random, 8) for _ in range(random.randint(1, 4)))
    if random.random() < 0.5:
        chosen["WAIT"] = "true"
    return chosen


def tag_filter(random: Random) -> str:
    return random.choice(("||", " || ", "|| ")).join(random.sample(TAGS, random.randint(1, 3)))


def sql_filter(random: Random, depth: int = 2) -> str:
    """An expression on the tag and on the properties `n` and `colour`, which some messages lack."""
    if depth and random.random() < 0.6:
        left, right = sql_filter(random, depth - 1), sql_filter(random, depth - 1)
        return random.choice((f"({left}) AND ({right})", f"({left}) or ({right})", f"NOT ({left})"))
    number, colour = random.randrange(10), random.choice(("red", "green"))
    return random.choice((f"n {random.choice(('=', '<>', '<', '<=', '>', '>='))} {number}", f"n BETWEEN {number} AND {number + 3}",
                          f"n NOT BETWEEN {number} AND {number + 3}", f"n > {number}.5", f"colour = '{colour}'", f"colour <> '{colour}'",
                          f"colour IN ('{colour}', 'blue')", f"colour NOT IN ('{colour}')", "colour IS NULL", "n IS NOT NULL",
                          f"colour IS NOT NULL AND colour CONTAINS '{colour[1:3]}'", f"TAGS = '{random.choice(TAGS)}'",
                          f"colour IS NOT NULL AND colour STARTSWITH '{colour[0]}'"))
