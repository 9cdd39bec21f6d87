"""Remembers the results of a commit, so that the list before a release continues after an interruption."""

from pathlib import Path


class Journal:
    """A file with one line for each step that has ended. A step's last result counts. Lines of other commits do not count."""

    def __init__(self, file: Path, commit: str) -> None:
        self.file = file
        self.commit = commit

    def passed(self) -> set[str]:
        lines = self.file.read_text().splitlines() if self.file.exists() else []
        # A line that a power failure cut short has no last word.
        results = {words[1]: words[2] for words in map(str.split, lines) if len(words) == 3 and words[0] == self.commit}
        return {name for name, result in results.items() if result == "passed"}

    def add(self, name: str, *, has_passed: bool = True) -> None:
        with self.file.open("a") as lines:
            lines.write(f"\n{self.commit} {name} {'passed' if has_passed else 'failed'}")

    def clear(self) -> None:
        self.file.unlink(missing_ok=True)
