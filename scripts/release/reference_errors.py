"""Reads the error codes from the Rust files that declare them. Their explanations are comments, which a binary does not have.

Each function fails if it does not understand all of its table, so that no code can be missing from the reference."""

import re
from collections.abc import Iterator
from http import HTTPStatus
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
# The files of proto/errors with declarations, and their headings in the reference.
TITLES = {"requests": "Requests", "rejections": "Topics, consumer groups and users", "work_queue": "Work queues", "cluster": "The cluster"}
# Variants that only contain another error.
WRAPPERS = {("Fault", "Request"), ("RequestError", "Rejected")}


def require(condition: object, path: str) -> None:
    if not condition:
        raise SystemExit(f"cannot read the error codes of {path}: adapt {Path(__file__).name} to that file")


def block(path: str, start: str) -> str:
    """The lines after the one that starts with `start`, up to its closing brace."""
    found = re.search(rf"^( *){re.escape(start)}.*?\n(.*?)^\1\}}", (ROOT / path).read_text(encoding="utf-8"), re.MULTILINE | re.DOTALL)
    require(found, path)
    return found[2] if found else ""


def variants(path: str, enum: str) -> dict[str, str]:
    """The documentation of each variant of an enum, without references to the rules of ARCHITECTURE.md."""
    body = block(path, f"pub enum {enum} {{")
    found = re.findall(r"((?:^    ///.*\n)+)(?:^    #\[.*\n)*    (\w+)", body, re.MULTILINE)
    require(len(found) == len(re.findall(r"^    [A-Z]", body, re.MULTILINE)), path)
    return {name: re.sub(r" \(rule R\d+\)", "", " ".join(comment.replace("///", "").split())) for comment, name in found}


def of_rocketmq_5() -> list[tuple[tuple[int, str], list[str]]]:
    """Each number and name, with its causes."""
    path, of_cluster = "api/node/broker/src/fault.rs", "raft/machine/src/request_error.rs"
    enums = {"Fault": path, "RequestError": of_cluster, "Rejection": of_cluster}
    causes = {(enum, name): text for enum, file in enums.items() for name, text in variants(file, enum).items()}
    codes: dict[tuple[int, str], list[str]] = {}
    for arm, number, name in re.findall(r'(.*?)\((\d{5}), "(\w+)"\)', block(path, "pub fn code("), re.DOTALL):
        for variant in re.findall(r"(\w+)::(\w+)", arm):
            if variant not in WRAPPERS:
                codes.setdefault((int(number), name), []).append(causes.pop(variant))
    require(causes.keys() == WRAPPERS, path)
    codes[(30000, "MULTIPLE_RESULTS")] = ["The entries of a batch have different results: each entry has its own code."]
    return sorted(codes.items())


def of_rocketmq_4() -> list[tuple[str, str]]:
    """Each number except that of success, with its meaning."""
    path = "api/node/remoting/src/commands/mod.rs"
    numbers, meanings = dict(re.findall(r"(\w+) = (\d+),", block(path, "pub enum Code {"))), variants(path, "Code")
    require(numbers.keys() == meanings.keys(), path)
    return [(numbers[name], meaning) for name, meaning in meanings.items() if name != "Success"]


def of_http() -> list[tuple[str, HTTPStatus]]:
    """Each code, with its usual status."""
    path = "api/node/web-port/src/error.rs"
    arms = block(path, "impl From<Status> for ApiError {")
    found = re.findall(r'=> \(StatusCode::(\w+), "(\w+)"\)', arms)
    require(found and len(found) == arms.count("=>"), path)
    return sorted(((code, HTTPStatus[status]) for status, code in found), key=lambda pair: pair[1])


def texts() -> Iterator[tuple[str, list[tuple[str, str]]]]:
    """The codes and templates of `declare!`, under the title of their file."""
    files = [file.stem for file in (ROOT / "proto/errors/src").glob("*.rs") if "\ndeclare! {" in file.read_text(encoding="utf-8")]
    require(set(files) == TITLES.keys(), "proto/errors/src")
    for name, title in TITLES.items():
        path = f"proto/errors/src/{name}.rs"
        body = re.sub(r"\\\n *", "", block(path, "declare! {"))
        found = re.findall(r'^    (\w+)\([\w, ]*\)\s+"(.*)"$', body, re.MULTILINE)
        require(found and len(found) == len(re.findall(r"^    \w", body, re.MULTILINE)), path)
        yield title, sorted((code, re.sub(r"\\(.)", r"\1", template)) for code, template in found)
