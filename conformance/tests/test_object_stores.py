"""SeaweedFS and Azurite keep the contract of crates/bucket."""
import os
import subprocess

import pytest

from fixtures.cache import ROOM
from fixtures.object_stores import SERVERS, Store
from plugins.cases import first_in_gate


@pytest.mark.timeout(3600)
@pytest.mark.parametrize("store", first_in_gate(SERVERS), indirect=True)
def test_contract(store: Store) -> None:
    os.environ["KALDA_TEST_STORE"] = " ".join([store.url, *(f"{name}={value}" for name, value in store.options.items())])
    # The whole workspace turns the feature `cloud` on, and is usually compiled already.
    command = ["cargo", "test", "--quiet", "--workspace", "--test", "contract", "--", "--ignored"]
    subprocess.run(command, cwd=ROOM.parent, check=True)
