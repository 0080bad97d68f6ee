// An OpenID Connect provider with a new signing key. A login is `NAME/NUMBER`: the whole is the
// subject, and NAME@example.test is the email address. The groups are read from a file.
import { generateKeyPairSync } from "node:crypto";
import { readFileSync } from "node:fs";
import { createServer } from "node:https";

const { default: Provider } = await import(`${process.env.OIDC_PROVIDER}/lib/index.js`);
const { port, client, claimsInUserInfo } = JSON.parse(process.env.SETTINGS);
const { privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });

const provider = new Provider(`https://127.0.0.1:${port}`, {
  clients: [{ ...client, grant_types: ["authorization_code", "client_credentials"] }],
  clientAuthMethods: [client.token_endpoint_auth_method],
  jwks: { keys: [privateKey.export({ format: "jwk" })] },
  pkce: { required: () => true },
  claims: { openid: ["sub"], email: ["email", "email_verified"], groups: ["groups"] },
  conformIdTokenClaims: claimsInUserInfo,
  features: {
    clientCredentials: { enabled: true },
    resourceIndicators: {
      getResourceServerInfo: () => ({ scope: "", audience: "jobs", accessTokenFormat: "jwt" }),
    },
  },
  findAccount: (_, sub) => ({
    accountId: sub,
    claims: () => ({
      sub,
      email: `${sub.split("/")[0]}@example.test`,
      email_verified: !sub.endsWith("/unverified"),
      groups: readFileSync("groups", "utf8").split(" "),
    }),
  }),
});
const tls = { cert: readFileSync("tls.crt"), key: readFileSync("tls.key") };
createServer(tls, provider.callback()).listen(port, "127.0.0.1");
