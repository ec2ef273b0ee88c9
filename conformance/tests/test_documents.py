"""The commands of the README, the tutorials and the security page print what these pages show."""
import pathlib

import pytest

from checks import command_reference, documents


@pytest.mark.parametrize("page", documents.DOCUMENTS)
def test_commands(page: str, binary: str) -> None:
    assert documents.check(page, pathlib.Path(binary))


def test_reference_equals_the_help(pytestconfig: pytest.Config, binary: str) -> None:
    if pytestconfig.option.rewrite:
        command_reference.rewrite(pathlib.Path(binary))
    assert command_reference.check(pathlib.Path(binary))
