"""Single sign-on with the provider `oidc-provider`, and a listener with the options of Strimzi's OAuth library."""
import base64
import json
import pathlib
import urllib.error
import urllib.request
from collections.abc import Sequence

from fixtures.broker import free_ports
from fixtures.cache import ROOM
from fixtures.check import Rig, expect, expect_contains
from fixtures.prometheus import await_value

from . import web_console

PROVIDER = "oidc-provider@9.17.0"
MODULE = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required"


def check(rig: Rig, packages: Sequence[str]) -> None:
    local, users, console, api, port = free_ports(5)
    bootstrap, issuer, url = f"127.0.0.1:{local}", f"http://127.0.0.1:{port}", f"http://localhost:{console}"
    options = (
        f'oauth.jwks.endpoint.uri="{issuer}/jwks" oauth.valid.issuer.uri="{issuer}" oauth.check.audience="true" '
        'oauth.client.id="kalda" oauth.check.access.token.type="false" oauth.groups.claim="$.realm.roles"'
    )
    settings = [
        f"listeners=LOCAL://{bootstrap},USERS://127.0.0.1:{users}",
        "listener.security.protocol.map=LOCAL:PLAINTEXT,USERS:SASL_PLAINTEXT",
        "inter.broker.listener.name=LOCAL",
        "sasl.enabled.mechanisms=OAUTHBEARER",
        f"listener.name.users.oauthbearer.sasl.jaas.config={MODULE} {options};",
        "listener.name.users.oauthbearer.sasl.server.callback.handler.class="
        "io.strimzi.kafka.oauth.server.JaasServerOauthValidatorCallbackHandler",
        "principal.builder.class=io.strimzi.kafka.oauth.server.OAuthKafkaPrincipalBuilder",
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users=User:ANONYMOUS",
        f"http.listener=127.0.0.1:{api}",
        "console.write.enable=true",
        "console.oidc.client.id=console",
        "console.oidc.client.secret=50% secret",
    ]
    modules = rig.cache.node([PROVIDER]) / "node_modules"
    with rig.running(["env", f"NODE_PATH={modules}", "node", ROOM / "clients/node/oidc_provider.js", port, url]):
        token = await_value(lambda: token_of(issuer), lambda: "the provider does not respond")
        with web_console.node(rig, "sign-on", bootstrap, console, settings):
            for line in [
                "topic create shop.orders shop.secret payroll",
                "acl allow Group:shop all -t shop. --prefixed",
                "acl deny Group:guests all -t shop.secret",
            ]:
                rig.call([rig.broker.binary, *line.split(), "-b", bootstrap])
            listed = json.loads(fetch(f"http://127.0.0.1:{api}/topics", f"Bearer {token}"))
            expect(sorted(listed) == ["shop.orders", "shop.secret"], f"the HTTP API lists {listed}")
            listed = topics_of_client(rig, f"127.0.0.1:{users}", issuer)
            expect(listed == ["shop.orders", "shop.secret"], f"the client lists {listed}")
            web_console.browse(rig, packages, "console_sign_on.js", url, "access")
        expect_contains((pathlib.Path(rig.directory) / "sign-on/broker.log").read_text(), 'with groups ["shop"]')
        # As with Google, the access token says nothing, and the ID token has the address and the domain.
        by_id = [
            *(it for it in settings if "strimzi" not in it and "jaas" not in it),
            f"listener.name.users.oauthbearer.sasl.jaas.config={MODULE};",
            f"sasl.oauthbearer.jwks.endpoint.url={issuer}/jwks",
            f"org.apache.kafka.sasl.oauthbearer.allowed.urls={issuer}/jwks",
            f"sasl.oauthbearer.expected.issuer={issuer}",
            "sasl.oauthbearer.expected.audience=opaque",
            "sasl.oauthbearer.sub.claim.name=email",
            "sasl.oauthbearer.groups.claim.name=hd",
            "console.oidc.client.id=opaque",
            "console.oidc.token=id",
        ]
        with web_console.node(rig, "id-token", bootstrap, console, by_id):
            rig.call([rig.broker.binary, "acl", "allow", "Group:example.com", "all", "-t", "mail", "-b", bootstrap])
            web_console.browse(rig, packages, "console_sign_on.js", url, "id")
    for wrong, why in [
        ("console.oidc.token=id", "expected.audience"),
        (f"listener.name.users.oauthbearer.sasl.jaas.config={MODULE} {options} oauth.check.audiance=true;", "audiance"),
        ("sasl.enabled.mechanisms=SCRAM-SHA-512", "needs a listener with OAUTHBEARER"),
    ]:
        overrides = [f"--override={it}" for it in [*settings, f"log.dirs={rig.directory}/refused", wrong]]
        expect_contains(rig.call([rig.broker.binary, "start", *overrides], check=False).stderr, why)


def topics_of_client(rig: Rig, bootstrap: str, issuer: str) -> list[str]:
    file = pathlib.Path(rig.directory) / "app.properties"
    file.write_text(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\n"
        "sasl.login.callback.handler.class=io.strimzi.kafka.oauth.client.JaasClientOauthLoginCallbackHandler\n"
        f'sasl.jaas.config={MODULE} oauth.client.id="app" oauth.client.secret="secret" '
        f'oauth.token.endpoint.uri="{issuer}/token";\n'
    )
    listed = rig.call([rig.broker.binary, "topic", "list", "--json", "-b", bootstrap, "-F", file]).stdout
    return [row["topic"] for row in json.loads(listed)]


def token_of(issuer: str) -> str | None:
    try:
        response = fetch(f"{issuer}/token", "Basic " + base64.b64encode(b"app:secret").decode(), b"grant_type=client_credentials")
    except urllib.error.URLError:
        return None
    return str(json.loads(response)["access_token"])


def fetch(url: str, authorization: str, form: bytes | None = None) -> str:
    request = urllib.request.Request(url, form, {"Authorization": authorization})
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=20) as response:
        return str(response.read().decode())
