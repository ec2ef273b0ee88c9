"""Old and new clients log in with keys that keytool and openssl made in five ways. test_clients.py has the usual case."""
import pytest

from checks import logins
from checks.checks import CONFLUENT_KAFKA, FRANZ_GO, KAFKAJS
from fixtures.check import Check, Rig
from plugins.cases import cases


@pytest.mark.full
@pytest.mark.parametrize("check", cases(logins.matrix(FRANZ_GO, KAFKAJS, CONFLUENT_KAFKA)))
def test_login(check: Check, rig: Rig) -> None:
    check.work(rig)
