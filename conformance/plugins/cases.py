"""Turns the tables of checks into parameters of tests, and runs checks that consist of steps."""
from collections.abc import Callable, Iterable, Mapping
from typing import Any

import pytest

from fixtures.check import Check, Full


def cases(checks: Iterable[Check]) -> list[Any]:
    return [
        pytest.param(it, id=name(f"{it.client}: {it.what}"), marks=level(it.work) + ([pytest.mark.alone] if it.alone else []))
        for it in checks
    ]


def titled(works: Mapping[str, Any]) -> list[Any]:
    return [pytest.param(work, id=name(title), marks=level(work)) for title, work in works.items()]


def first_in_gate(values: Iterable[Any]) -> list[Any]:
    """For one check with several inputs, of which the first stands for the others."""
    first, *others = values
    return [first, *(pytest.param(it, marks=pytest.mark.full) for it in others)]


def take_steps(steps: Iterable[tuple[str, Callable[[], None]]]) -> None:
    """Each step builds on those before it. The last line of the output names the step that has failed."""
    for title, step in steps:
        print(title, flush=True)
        step()


def level(work: object) -> list[pytest.MarkDecorator]:
    if not isinstance(work, Full):
        return []
    return [pytest.mark.full, pytest.mark.alone] if work.alone else [pytest.mark.full]


def name(title: str) -> str:
    # pytest-xdist takes what follows an @ for the name of a group.
    return title.replace("@", " ")
