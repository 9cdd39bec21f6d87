#!/usr/bin/env python3
"""Checks that the console has a Chinese text for every text of a node, with the same placeholders."""

import pathlib
import re
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]
CHINESE = ROOT / "api/console/src/i18n/zh/sentences.ts"
# `LocalizedText::new`, or one of the closures that call it.
MADE = re.compile(r'\b(?:LocalizedText::new|used|counted|skipped)\(\s*"(\w+)",\s*"((?:[^"\\]|\\.)*)"', re.DOTALL)
# An entry of `declare!` in proto/errors.
DECLARED = re.compile(r'^    (\w+)\([\w, ]*\)\s+"((?:[^"\\]|\\.)*)"', re.DOTALL | re.MULTILINE)
TRANSLATED = re.compile(r'^  (\w+): "(.*)",$', re.MULTILINE)
GAP = re.compile(r"\{(\w+)\}")


def said() -> dict[str, set[str]]:
    """The codes of all texts outside of tests, each with its placeholders."""
    found: dict[str, set[str]] = {}
    for files, pattern in (("proto/errors/src/*.rs", DECLARED), ("api/**/src/**/*.rs", MADE)):
        for path in sorted(ROOT.glob(files)):
            for code, template in pattern.findall(path.read_text(encoding="utf-8").split("#[cfg(test)]")[0]):
                gaps = set(GAP.findall(template))
                if found.setdefault(code, gaps) != gaps:
                    sys.exit(f"{path}: {code} has different placeholders elsewhere")
    return found


def main() -> None:
    english = said()
    chinese = {code: set(GAP.findall(text)) for code, text in TRANSLATED.findall(CHINESE.read_text(encoding="utf-8"))}
    wrong = [f"{code} has no Chinese text" for code in english.keys() - chinese.keys()]
    wrong += [f"{code} has no text in the sources" for code in chinese.keys() - english.keys()]
    different = [code for code in english.keys() & chinese.keys() if chinese[code] != english[code]]
    wrong += [f"{code} has the placeholders {sorted(chinese[code])}, expected {sorted(english[code])}" for code in different]
    if not english:
        wrong.append("found no texts: this check is broken")
    for line in sorted(wrong):
        print(f"{CHINESE.relative_to(ROOT)}: {line}", file=sys.stderr)
    sys.exit(1 if wrong else 0)


if __name__ == "__main__":
    main()
