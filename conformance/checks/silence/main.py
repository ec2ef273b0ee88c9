"""The command line of conformance/silence."""
import argparse
import pathlib
import tempfile

from fixtures.broker import BrokerFailed
from fixtures.check import Failed

from . import frozen, rough


def main() -> int:
    parser = argparse.ArgumentParser(description="Silent nodes are left, and healthy ones are not fenced.")
    parser.add_argument("--kalda", required=True, metavar="BINARY")
    parser.add_argument("--rough", type=float, metavar="MINUTES", help="run healthy nodes in bad surroundings; needs root")
    parser.add_argument("--burners", type=int, default=4, help="busy processes during --rough (default: 4)")
    parser.add_argument("--runs", type=int, default=3, help="frozen leaders for each client and its settings (default: 3)")
    options = parser.parse_args()
    binary = str(pathlib.Path(options.kalda).resolve())
    with tempfile.TemporaryDirectory(prefix="kalda-silence-") as directory:
        try:
            if options.rough:
                rough.check(binary, pathlib.Path(directory), options.rough, options.burners)
            else:
                frozen.check(binary, pathlib.Path(directory), options.runs)
        except (BrokerFailed, Failed) as failure:
            print(f"FAIL  {failure}")
            return 1
    return 0
