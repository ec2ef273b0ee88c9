"""Runs the commands that documents show, as a reader would, and compares what they print.

Blocks marked `console` hold commands behind `$ ` and their output; blocks marked `sh` hold commands only. The
commands of one document run in one shell and one empty directory, with a network and processes of their own, so
that port 9092 is free and `kalda stop` stops no other broker. Commands of cargo are skipped: the runner gets the
binary that they build.
"""
import difflib
import os
import pathlib
import re
import signal
import subprocess
import tempfile


ROOT = pathlib.Path(__file__).resolve().parent.parent.parent
DOCUMENTS = ["README.md", "docs/tutorial.md", "docs/tutorial-with-kafkas-scripts.md", "docs/security.md"]
SECONDS_MAX = 120
ISOLATED = ["unshare", "--user", "--map-root-user", "--net", "--pid", "--fork", "--kill-child", "--mount-proc", "bash"]
# What differs from run to run.
VARIABLE = [
    (re.compile(r"\b[A-Za-z0-9_-]{22}\b"), "ID"),
    (re.compile(r"\bprocess \d+"), "process PID"),
    (re.compile(r"\b\d{4}-\d\d-\d\dT[\d:]{8}Z"), "TIME"),
    (re.compile(r"\brebalanced in [\d.]+ m?s"), "rebalanced in TIME"),
    (re.compile(r"/\S+/(?=kalda-(secure|data)/)"), "DIRECTORY/"),
    (re.compile(r"\bCreated \d+ links"), "Created N links"),
    (re.compile(r"\b(CreateTime|crc|size|producerId): \d+"), r"\1: N"),
    (re.compile(r"\d+ \(active\)|\d+ \(lag \d+\)"), "CONTROLLER"),
    (re.compile(r"(-dev)? \([0-9a-f]{8}\)"), ""),
]


def commands(document):
    """Pairs of a command and the output that the document shows for it; None where it shows none."""
    found = []
    for kind, block in re.findall(r"^```(console|sh)\n(.*?)^```", document, re.MULTILINE | re.DOTALL):
        for line in block.splitlines():
            if kind == "sh":
                if not line.startswith(("cargo ", "export PATH=")):
                    found.append((line, None))
            elif line.startswith("$ "):
                found.append((line[2:], []))
            else:
                found[-1][1].append(line)
    return found


def comparable(text):
    for pattern, replacement in VARIABLE:
        text = pattern.sub(replacement, text)
    return text.splitlines()


def run(pairs, binary, directory):
    """What each command printed, in order; fewer than there are commands if the shell ended before."""
    mark = "=== next command ==="
    script = "ip link set lo up\n" + "".join(f"{command}\necho '{mark}'\n" for command, _ in pairs)
    environment = {**os.environ, "PATH": f"{binary.parent}:{os.environ['PATH']}"}
    shell = subprocess.Popen(
        ISOLATED, cwd=directory, env=environment, text=True, start_new_session=True,
        stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
    )
    try:
        output, _ = shell.communicate(script, timeout=SECONDS_MAX)
    except subprocess.TimeoutExpired:
        # The shell is process 1 of its namespace and ignores other signals.
        os.killpg(shell.pid, signal.SIGKILL)
        output, _ = shell.communicate()
    return output.split(f"{mark}\n")[:-1]


def check(name, binary):
    pairs = commands((ROOT / name).read_text())
    with tempfile.TemporaryDirectory(prefix="kalda-documents-") as directory:
        printed = run(pairs, binary, directory)
    if len(printed) < len(pairs):
        print(f"FAIL  {name}: no end of `{pairs[len(printed)][0]}`")
        return False
    held = True
    for (command, expected), output in zip(pairs, printed):
        shown = comparable("\n".join(expected or []))
        seen = comparable(output)
        if expected is not None and [line.rstrip() for line in shown] != [line.rstrip() for line in seen]:
            held = False
            difference = difflib.unified_diff(shown, seen, "shown", "printed", lineterm="", n=1)
            print(f"FAIL  {name}: {command}\n" + "\n".join(f"    {line}" for line in difference))
    if held:
        print(f"ok  {name}: {len(pairs)} commands")
    return held
