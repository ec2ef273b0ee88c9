"""Makes the output of two tools comparable, and knows the expected differences."""
import collections
import dataclasses
import difflib
import itertools
import re

# The exit code of a tool that was stopped.
STOPPED = -1

# What differs from run to run.
VARYING = [
    (r"[A-Za-z0-9+/]{86}==", "HMAC"),
    (r"[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}", "UUID"),
    (r"(?<![\w/-])(?=[\w-]*[A-Z])(?=[\w-]*[a-z])[A-Za-z0-9_-]{22}(?![\w-])", "ID"),
    (r"\d{4}-\d\d-\d\d[T ]\d\d:\d\d(:\d\d)?([.:,]\d{3})?Z?", "DATE"),
    (r"\b1[789]\d{11}\b", "MS"),
    (r'valueSize: \d+(.*"cluster\.life".*terms\\":\[\[\d+,)\d+', r"valueSize: N\1N"),
    (r"\b((?:producerId|crc): )\d+", r"\1N"),
    (r"(?m)^ \t", "\t"),
    (r"java.util.concurrent.ExecutionException: ", ""),
    (r"\b((?:HighWatermark|MaxFollowerLagTimeMs|Epoch): +)\d+", r"\1N"),
    # The end of the metadata log.
    (r"(?m)^(\d+ +\t\S{22}\t)\d+ *\t", r"\1N\t"),
    # Rates and latencies of the performance tools.
    (r"\b\d+(\.\d+)?( records/sec| MB/sec| ms)\b", r"N\2"),
    (r"(?<=, )\d+, \d+(, \d+\.\d{4}){2}$", "N, N, N, N"),
    (r"(?<=, )\d+\.\d{4}\b", "N"),
    (r"N ms ago +\t", "N ms ago\t"),
    (r"th = \d+", "th = N"),
    (r"(?m)^(.*DATE, DATE, .*, )\d+$", r"\1N"),
    (r"(?m)^(\d+\t)\d+\.\d+$", r"\1N"),
    (r'(?<="avg_throughput":)[\d.]+', "N"),
]
# Log lines, Java's traces, and the table of options, whose words are Kalda's own.
IGNORED = re.compile(r"^(\[DATE\] [A-Z]+ |\tat |\t\.\.\. \d+ more|Caused by: |\tSuppressed: )")
TABLE = re.compile(r"^Option .*Description", re.MULTILINE)
EXCEPTION = re.compile(r'(?:Exception in thread "main" )?(?:[\w.$]+Exception: )+(.*)')
# Exceptions that only say how a Java program is built.
WRAPPED = re.compile(r'^(Exception in thread "main" )?((java|joptsimple|net\.sourceforge|org\.apache\.kafka\.(tools|server))\.\S+(Exception|Error): )*')


def comparable(code, output, errors):
    """What is compared: the exit code, the output, and the errors without traces and tables."""
    output = list(readable(steady(output), []))
    errors = TABLE.split(steady(errors))[0]
    if errors.startswith("usage: "):
        # argparse4j breaks its lines anywhere.
        errors = re.sub(r"\s", "", errors.rpartition(" error: ")[2])
    errors = [sorted_lists(row) for row in readable(errors, output) if row.strip()]
    if code == STOPPED:
        # How often a tool repeats itself until it is stopped is chance.
        output = [row for row, _ in itertools.groupby(output)]
    return [f"exit {code}", *(f"out {row}" for row in output), *(f"err {row}" for row in errors)]


def steady(text):
    """The text without what differs from run to run."""
    for pattern, name in VARYING:
        text = re.sub(pattern, name, text)
    return re.sub(r'(?<=Configs: )\S+|(?<="offsets":\[)[\d,]+', lambda found: ",".join(sorted(found[0].split(","))), text)


def sorted_lists(row):
    """Java prints sets in any order."""
    row = row.replace("[", "").replace("]", "")
    return re.sub(r'[^\s,"]+(, [^\s,"]+)+', lambda found: ", ".join(sorted(found[0].split(", "))), row)


def readable(text, printed):
    """The lines without Java's traces. The message of an exception stays if it is not printed before."""
    seen = list(printed)
    is_trace = False
    for row in text.splitlines():
        message = EXCEPTION.match(row)
        row = WRAPPED.sub("", row)
        repeats = message and any(message[1] in other for other in seen)
        is_trace = bool(repeats or IGNORED.match(row) or is_trace and not row)
        if not is_trace:
            seen.append(row)
            yield row


@dataclasses.dataclass
class Rule:
    """Lines that only Kafka's tool (`- `) or only Kalda's (`+ `) prints. With `~` the order of all lines is free."""

    reason: str
    commands: re.Pattern
    sign: str
    line: re.Pattern
    # The tools for which the rule was needed.
    tools: set = dataclasses.field(default_factory=set)

    def applies(self, command, sign, line):
        found = self.commands.fullmatch(command) and self.sign == sign and self.line.fullmatch(line)
        if found:
            self.tools.add(tool_of(command))
        return bool(found)


class Differences:
    """The expected differences. Each block of the file has its reason, a pattern of commands, and patterns of lines."""

    def __init__(self, path):
        self.rules = []
        for block in re.split(r"\n\s*\n", path.read_text())[1:]:
            reason, commands, *lines = block.splitlines()
            self.rules += [Rule(reason.removeprefix("# "), re.compile(commands), line[:2], re.compile(line[2:])) for line in lines]

    def between(self, command, theirs, ours):
        """The lines that only one of the tools prints."""
        # A list, so that every rule notes that it was needed.
        if any([rule.applies(command, "~", "") for rule in self.rules]):
            theirs, ours = sorted(theirs), sorted(ours)
        return [row for row in difflib.ndiff(theirs, ours) if row[0] in "-+"]

    def explain(self, command, row):
        return any([rule.applies(command, row[:2], row[2:]) for rule in self.rules])

    def unused(self):
        return [f"{rule.commands.pattern}: {rule.sign}{rule.line.pattern}" for rule in self.rules if not rule.tools]

    def reasons(self):
        """The tools of each reason."""
        reasons = collections.defaultdict(set)
        for rule in self.rules:
            reasons[rule.reason] |= rule.tools
        return reasons


def tool_of(command):
    """The tool of a command, which may begin with a number of seconds."""
    return re.match(r"(?:\d+ )?(\S+)", command)[1]
