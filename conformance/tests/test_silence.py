"""Clients leave a frozen leader, and healthy nodes are not fenced in bad surroundings."""
import pathlib

import pytest

from checks import handover
from checks.kinds.clients import CLIENTS, Client
from checks.silence import frozen, rough
from fixtures.cache import Cache
from plugins.cases import first_in_gate

BURNERS = 4


@pytest.mark.parametrize("settings", first_in_gate(["quick", "defaults"]))
@pytest.mark.parametrize("client", first_in_gate(it for it in CLIENTS if it.name in frozen.QUICK), ids=lambda it: it.name)
def test_frozen_leader(client: Client, settings: str, cache: Cache, binary: str, directory: pathlib.Path) -> None:
    frozen.check(cache, handover.Cluster(binary, directory), client, frozen.QUICK[client.name] if settings == "quick" else "")


@pytest.mark.full
@pytest.mark.alone
@pytest.mark.minutes(50)
def test_rough_surroundings(minutes: float, binary: str, directory: pathlib.Path) -> None:
    rough.check(binary, directory, minutes, BURNERS)
