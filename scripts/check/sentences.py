#!/usr/bin/env python3
"""Checks that the console has a Chinese text for every text of a node, with the same placeholders: compares api with
i18n/zh/sentences.ts.

The HTTP API recognizes errors by their English text (api/web/src/api/said.rs). This script checks that these texts still exist.
"""

import pathlib
import re
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]
CHINESE = ROOT / "api/console/src/i18n/zh/sentences.ts"
# `LocalizedText::new`, or one of the closures that call it.
MADE = re.compile(r'\b(?:LocalizedText::new|used|counted|skipped)\(\s*"(\w+)",\s*"((?:[^"\\]|\\.)*)"', re.DOTALL)
ERRORS = ROOT / "api/web/src/api/said.rs"
ERROR = re.compile(r'\(\s*"(\w+)",\s*"((?:[^"\\]|\\.)*)",?\s*\)', re.DOTALL)
# A Rust string, or another token that may contain a quotation mark.
LITERAL = re.compile(r"""//[^\n]*|'(?:[^'\\\n]|\\[^\n]{1,9}?)'|r"[^"]*"|r(#+)".*?"\1|"((?:[^"\\]|\\.)*)\"""", re.DOTALL)
# The minimum number of letters that make an error text unique.
LETTERS = 10
TRANSLATED = re.compile(r'^  (\w+): "(.*)",$', re.MULTILINE)
GAP = re.compile(r"\{(\w+)\}")


def source(path):
    """The text of a file without its tests."""
    return path.read_text(encoding="utf-8").split("#[cfg(test)]")[0]


def sources(*directories):
    return sorted(path for directory in directories for path in (ROOT / directory).rglob("*.rs") if "src" in path.parts)


def plain(literal):
    """The text of a Rust string literal."""
    return re.sub(r"\\\n\s*", "", literal).replace('\\"', '"')


def unsaid():
    """The codes of known errors whose text does not exist in the sources. Words in a known text may fill a placeholder of the
    source."""
    texts = set()
    for path in sources("api", "raft", "proto"):
        if path != ERRORS:
            texts.update(plain(literal) for _, literal in LITERAL.findall(source(path)))
    patterns = []
    for text in texts:
        fixed = re.split(r"\{[^{}]*\}", text)
        if sum(letter.isalpha() for part in fixed for letter in part) >= LETTERS:
            patterns.append(re.compile(".+".join(re.escape(part) for part in fixed), re.DOTALL))
    known = [(code, plain(template)) for code, template in ERROR.findall(source(ERRORS))]
    return [code for code, template in known if template not in texts and not any(it.fullmatch(template) for it in patterns)]


def said():
    """The codes of all texts, each with its placeholders."""
    found = {code: set(GAP.findall(template)) for code, template in ERROR.findall(source(ERRORS))}
    for path in sources("api"):
        for code, template in MADE.findall(source(path)):
            gaps = set(GAP.findall(template))
            if found.setdefault(code, gaps) != gaps:
                sys.exit(f"{path}: {code} has different placeholders elsewhere")
    return found


def main():
    english = said()
    chinese = {code: set(GAP.findall(text)) for code, text in TRANSLATED.findall(CHINESE.read_text(encoding="utf-8"))}
    wrong = [f"{code} has no Chinese text" for code in english.keys() - chinese.keys()]
    wrong += [f"{code} has no text in the sources" for code in chinese.keys() - english.keys()]
    both = english.keys() & chinese.keys()
    wrong += [f"{code} has the placeholders {sorted(chinese[code])}, expected {sorted(english[code])}" for code in both if chinese[code] != english[code]]
    wrong += [f"the text of error {code} is not in the sources: correct it in {ERRORS.relative_to(ROOT)}" for code in unsaid()]
    if not english:
        wrong.append("found no texts: this check is broken")
    for line in sorted(wrong):
        print(f"{CHINESE.relative_to(ROOT)}: {line}", file=sys.stderr)
    sys.exit(1 if wrong else 0)


if __name__ == "__main__":
    main()
