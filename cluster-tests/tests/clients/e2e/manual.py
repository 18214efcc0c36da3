"""Reads the commands of a guide, and compares their output with its samples."""

import re
import textwrap
from typing import NamedTuple

from shipped import read

BLOCK = re.compile(r"^ *```(\w+)\n(.*?)^ *```$", re.MULTILINE | re.DOTALL)
# What differs between runs: ages, sizes, words with a digit (times, ids, counts), and which node leads.
VARIABLE = re.compile(r"(?:[\d.]+ \w+ )+ago|[\d.]+ (?:[KMGT]i)?B\b|\w*\d\w*|\b[A-Z]{20}\b|\b(?:leader|follower)\b")


class Step(NamedTuple):
    command: str
    sample: str = ""

    def fill(self, placeholder: str, value: str) -> Step:
        assert placeholder in self.command, f"{self.command!r} lacks {placeholder!r}"
        return self._replace(command=self.command.replace(placeholder, value, 1))

    def without(self, start: str) -> Step:
        """Drops a line of the sample that depends on timing, or on a state that the test does not set up."""
        return self._replace(sample=re.sub(rf"(?m)^{re.escape(start)}.*", "", self.sample))


class Section:
    """The text from a heading to the next one.

    `steps` has each `$` command of a console block, and each whole shell block. `samples` has the text blocks.
    """

    def __init__(self, guide: str, heading: str) -> None:
        self.name = f"{guide}.md, {heading!r}"
        self.text = read(f"docs/guides/{guide}.md").split(f"# {heading}\n")[1].split("\n##")[0]
        self.steps: list[Step] = []
        self.samples: list[str] = []
        for language, indented in BLOCK.findall(self.text):
            block = textwrap.dedent(indented)
            if language == "console":
                self.steps += [Step(*part.split("\n", 1)) for part in re.split(r"(?m)^\$ ", block)[1:]]
            elif language in ("sh", "bash"):
                self.steps.append(Step(block.strip()))
            elif language == "text":
                self.samples.append(block)

    def inline(self, word: str) -> Step:
        """The first command in a sentence that contains the word."""
        spans = BLOCK.sub("", self.text).split("`")[1::2]
        commands = [span for span in spans if "holdfast" in span and word in span]
        assert commands, f"{self.name} has no command with {word!r}"
        return Step(commands[0])

    def quote(self, text: str) -> str:
        """Returns the text, so that a test expects only what the section states."""
        assert text in " ".join(self.text.split()), f"{self.name} does not say {text!r}"
        return text


def split_lines(step: Step) -> list[Step]:
    """For a block whose lines run on different machines."""
    return [Step(line) for line in step.command.splitlines()]


def normalized(text: str) -> list[str]:
    return [VARIABLE.sub("#", " ".join(line.split())) for line in text.splitlines() if line.strip()]


def missing_line(sample: str, output: str) -> str | None:
    """The first line of the sample that the output lacks, in order. `...` stands for any text."""
    remaining = iter(normalized(output))
    for line in normalized(sample):
        pattern = ".*".join(re.escape(part) for part in line.split("..."))
        if line != "..." and not any(re.fullmatch(pattern, printed) for printed in remaining):
            return line
    return None
