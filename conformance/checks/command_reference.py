"""Builds docs/commands.md from the help of a binary, and compares the page with it."""
import difflib
import pathlib
import re
import subprocess
from collections.abc import Iterator

NAME = "docs/commands.md"
PAGE = pathlib.Path(__file__).resolve().parents[2] / NAME
SECONDS_MAX = 30
HEAD = """# Commands

This page lists every command with its options, as `kalda COMMAND --help` prints them. [Tools](tools.md) helps you choose
a command, and describes the options that they share. The tables leave out `--help` and `--version`, and for Kalda's
own commands the options that [choose the cluster](tools.md#choose-the-cluster): `-b`, `-F`, `-X` and `--profile`.

<!-- Written by `conformance/run -k test_reference --rewrite`. To change a text, change the help of the command. -->
"""
SHARED = ("--help", "--version")
# It takes its first argument for the name of a class, even `--help`.
WITHOUT_HELP = ("run-class",)
OPTIONS_HEAD = re.compile(r"^(Option +)Description\n-+ +-+\n", re.MULTILINE)
CLAP_OPTIONS = re.compile(r"^(?:Options|Cluster):\n((?: .*\n)+)\n?", re.MULTILINE)


def help_of(binary: pathlib.Path, command: str) -> str:
    # Some texts contain the name of the program.
    done = subprocess.run(
        ["kalda", *command.split(), "--help"], executable=binary, text=True, timeout=SECONDS_MAX, check=False,
        stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, env={},
    )
    return done.stdout


def options(table: str, column: int) -> list[tuple[str, str]]:
    """The options of a table of the help, with their descriptions. Both can continue on further lines."""
    found: list[tuple[str, str]] = []
    for line in table.splitlines():
        # An option that is wider than its column pushes the description to the right.
        border = line.find(" ", column - 1)
        left, right = (line, "") if border < 0 else (line[:border], line[border:])
        name, description = found.pop() if line.startswith(" ") else ("", "")
        found.append((f"{name} {left.strip()}".strip(), f"{description} {right.strip()}".strip()))
    return [(name, description) for name, description in found if name and name not in SHARED]


def clap_options(table: str) -> list[tuple[str, str]]:
    found = re.findall(r"^ {2,6}(-.*?)(?:  |$)(.*(?:\n {7}.*)*)", table, re.MULTILINE)
    return [(name, " ".join(description.split())) for name, description in found if not name.endswith(SHARED)]


def cell(text: str) -> str:
    """Keeps Markdown from reading plain text as markup. Parts in backticks stay code."""
    parts = text.split("`")
    parts[::2] = [re.sub(r"[\\<*]|(?<!\w)_|_(?!\w)", r"\\\g<0>", part) for part in parts[::2]]
    return "`".join(parts).replace("|", r"\|")


def section(level: str, command: str, text: str) -> Iterator[str]:
    own = CLAP_OPTIONS.search(text) if "\nUsage: kalda" in text else None
    if own:
        text = re.sub(r"(?m)^Arguments:\n(?: .*\n)+\n", "", CLAP_OPTIONS.sub("", text))
    head = OPTIONS_HEAD.search(text)
    yield f"{level} kalda {command}\n"
    introduction = (text[: head.start()] if head else text).strip()
    if "\n" in introduction or introduction.lower().startswith("usage"):
        yield f"```text\n{introduction}\n```\n"
    elif introduction:
        yield f"{cell(introduction)}\n"
    rows = options(text[head.end() :], len(head[1])) if head else clap_options(own[1] if own else "")
    if rows:
        lines = (f"| {cell(f'`{name}`')} | {cell(description)} |\n" for name, description in rows)
        yield "| Option | Description |\n|---|---|\n" + "".join(lines)


def page(binary: pathlib.Path) -> str:
    tools = sorted(re.findall(r"^  ([a-z][a-z0-9-]*) {2,}(.+)$", help_of(binary, "help all"), re.MULTILINE))
    index = "".join(f"| [`{tool}`](#kalda-{tool}) | {cell(summary)} |\n" for tool, summary in tools)
    parts = [HEAD, f"| Command | Purpose |\n|---|---|\n{index}"]
    for tool, summary in tools:
        text = f"{summary}." if tool in WITHOUT_HELP else help_of(binary, tool)
        parts.extend(section("##", tool, text))
        verbs = re.search(r"^Commands:\n((?: .*\n)+)", text, re.MULTILINE)
        for verb in re.findall(r"^  (?!help)(\S+)", verbs[1] if verbs else "", re.MULTILINE):
            parts.extend(section("###", f"{tool} {verb}", help_of(binary, f"{tool} {verb}")))
    return "\n".join(parts)


def rewrite(binary: pathlib.Path) -> None:
    PAGE.write_text(page(binary))


def check(binary: pathlib.Path) -> bool:
    shown, printed = PAGE.read_text().splitlines(), page(binary).splitlines()
    if shown == printed:
        print(f"ok  {NAME}: equals the help")
        return True
    print(f"FAIL  {NAME}: differs from the help; run conformance/run -k test_reference --rewrite")
    for line in difflib.unified_diff(shown, printed, "shown", "printed", lineterm="", n=1):
        print(f"    {line}")
    return False
