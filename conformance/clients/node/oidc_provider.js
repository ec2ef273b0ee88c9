// An OpenID Connect provider for the checks of single sign-on: node oidc_provider.js PORT CONSOLE_URL
// Every password is right. The name of a user decides what its tokens are like.
const { generateKeyPairSync } = require("node:crypto");
const { pathToFileURL } = require("node:url");

const [port, consoleUrl] = process.argv.slice(2);
const USERS = {
  // Her access tokens are short, and she can renew them.
  alice: { groups: ["shop"], seconds: 3, renews: true },
  bob: { groups: ["shop", "guests"], seconds: 6 },
  // His tokens are for another service.
  mallory: { groups: ["shop"], seconds: 60, audience: "payroll" },
  app: { groups: ["shop"], seconds: 60 },
};
const userOf = (context) => USERS[context.oidc.entities.Account?.accountId ?? context.oidc.client.clientId] ?? USERS.app;
const isOpaque = (context) => context.oidc.client.clientId === "opaque";

async function main() {
  const { default: Provider } = await import(pathToFileURL(require.resolve("oidc-provider")));
  const provider = new Provider(`http://127.0.0.1:${port}`, {
    clients: [
      { client_id: "console", client_secret: "50% secret", grant_types: ["authorization_code", "refresh_token"], redirect_uris: [`${consoleUrl}/login/callback`] },
      { client_id: "opaque", client_secret: "50% secret", grant_types: ["authorization_code", "refresh_token"], redirect_uris: [`${consoleUrl}/login/callback`] },
      { client_id: "app", client_secret: "secret", grant_types: ["client_credentials"], redirect_uris: [], response_types: [] },
    ],
    jwks: { keys: [generateKeyPairSync("rsa", { modulusLength: 2048 }).privateKey.export({ format: "jwk" })] },
    cookies: { keys: ["for tests"] },
    claims: { openid: ["sub"], profile: ["name", "email", "hd"] },
    findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub, name: `${sub} Noë`, email: `${sub}@example.com`, hd: "example.com" }) }),
    ttl: { IdToken: (context) => (isOpaque(context) ? userOf(context).seconds : 60) },
    pkce: { required: () => true },
    rotateRefreshToken: true,
    issueRefreshToken: (context) => !!userOf(context).renews,
    extraTokenClaims: (context) => ({ realm: { roles: userOf(context).groups } }),
    features: {
      clientCredentials: { enabled: true },
      resourceIndicators: {
        defaultResource: () => "urn:kalda",
        useGrantedResource: () => true,
        getResourceServerInfo: (context) => {
          const { audience = "kalda", seconds } = userOf(context);
          return { scope: "", audience, accessTokenTTL: seconds, accessTokenFormat: isOpaque(context) ? "opaque" : "jwt" };
        },
      },
    },
  });
  provider.listen(Number(port), "127.0.0.1");
}

main();
