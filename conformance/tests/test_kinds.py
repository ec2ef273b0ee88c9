"""The same session works with Java, librdkafka, franz-go and Sarama on each kind of topic."""

import pytest

from checks.backups import Scene
from checks.kinds.clients import CLIENTS
from checks.kinds.play import play
from checks.kinds.topics import KINDS


@pytest.mark.full
def test_every_client_on_every_kind(scene: Scene) -> None:
    if problems := play(scene, [(client, kind) for kind in KINDS for client in CLIENTS]):
        pytest.fail("\n\n".join(problems))
