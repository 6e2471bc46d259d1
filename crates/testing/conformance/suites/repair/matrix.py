"""Runs the fault matrix for `cargo xtask clusters repair`, and prints `ok TAB case` or `fail TAB case TAB reason`."""

import argparse
import re

import topics
from cases import SAMPLE, Case, all_cases
from cluster import Options
from quorum import Quorum


def report(case: Case, failure: str | None) -> None:
    print(f"ok\t{case}" if failure is None else f"fail\t{case}\t{' '.join(failure.split())}")


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("milena")
    parser.add_argument("--sample", action="store_true")
    parser.add_argument("--mixed", action="store_true")
    parser.add_argument("--cases", type=re.compile, default="")
    parser.add_argument("--bucket")
    arguments = parser.parse_args()
    options = Options(arguments.milena, arguments.mixed, arguments.bucket)

    cases = list(all_cases())
    assert len(set(cases)) == len(cases) and SAMPLE <= set(map(str, cases))
    cases = [case for case in cases if arguments.cases.search(str(case))]
    cases = [case for case in cases if str(case) in SAMPLE or not arguments.sample]
    cases = [case for case in cases if case.suits_mixed_cluster or not arguments.mixed]
    for state in "running", "stopped", "killed":
        if chosen := [case for case in cases if case.state == state and case.target != "metadata"]:
            for case, failure in topics.run(options, state, chosen).items():
                report(case, failure)
    quorum = Quorum(options)
    for case in cases:
        if case.target == "metadata":
            report(case, quorum.run(case))


if __name__ == "__main__":
    main()
