"""Runs the cases of a check, and reports them in the format that the Rust runner reads."""

import traceback
from collections.abc import Callable, Collection, Mapping


class Wrong(Exception):
    """Milena has not done what it should."""


def expect_in(part: str, text: str) -> None:
    if part not in text:
        raise Wrong(f"no '{part}' in {text[-900:]!r}")


def run_cases(cases: Mapping[str, Callable[[], str]], only: Collection[str] = ()) -> None:
    """Prints `case TAB ok|fail TAB detail` for each case, or for those in `only`."""
    for name, case in cases.items():
        if only and name not in only:
            continue
        try:
            result = f"ok\t{case()}"
        except Exception as error:  # noqa: BLE001 - the other cases still run
            traceback.print_exc()
            result = f"fail\t{error!r}"
        print(f"{name}\t{result}", flush=True)
