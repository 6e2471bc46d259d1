// An OpenID provider on loopback, with and without TLS. Arguments: its folder, its two ports, and a name for its keys.

import { createPrivateKey, createPublicKey, generateKeyPairSync, type KeyObject } from "node:crypto";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { createServer as createTlsServer } from "node:https";
import Provider from "oidc-provider";

const [home, port, tlsPort, generation]: string[] = process.argv.slice(2);

function keys(): object[] {
  const file = `${home}/keys-${generation}.json`;
  if (!existsSync(file)) {
    // Node can deadlock when it exports a key that it has just generated, so each is read back from PEM first.
    const pem = {
      publicKeyEncoding: { type: "spki", format: "pem" },
      privateKeyEncoding: { type: "pkcs8", format: "pem" },
    } as const;
    const all: KeyObject[] = [
      generateKeyPairSync("rsa", { modulusLength: 2048, ...pem }),
      generateKeyPairSync("ec", { namedCurve: "P-256", ...pem }),
      generateKeyPairSync("ec", { namedCurve: "P-384", ...pem }),
      generateKeyPairSync("ed25519", pem),
    ].map((pair) => createPrivateKey(pair.privateKey));
    const exported = all.map((key, number) => ({ ...key.export({ format: "jwk" }), kid: `${generation}-${number}` }));
    writeFileSync(file, JSON.stringify(exported));
  }
  return JSON.parse(readFileSync(file, "utf8"));
}

const ALGORITHMS: string[] = ["RS256", "RS512", "PS256", "ES256", "ES384", "EdDSA"];
const usual = { grant_types: ["client_credentials"], redirect_uris: [], response_types: [] };
const withSecret = (name: string): object => ({ ...usual, client_id: name, client_secret: `secret-of-${name}` });
const withKey = (name: string): object => ({
  ...usual,
  client_id: name,
  token_endpoint_auth_method: "private_key_jwt",
  jwks: { keys: [createPublicKey(readFileSync(`${home}/${name}.pub`)).export({ format: "jwk" })] },
});

const provider = new Provider(`http://localhost:${port}`, {
  jwks: { keys: keys() },
  clients: [...["node", "app", "brief", "account", ...ALGORITHMS].map(withSecret), ...["rsa", "ec"].map(withKey)],
  ttl: { ClientCredentials: (_: unknown, token: { resourceServer: { accessTokenTTL: number } }) => token.resourceServer.accessTokenTTL },
  extraTokenClaims: (_: unknown, token: { clientId: string }) => ({ typ: "Bearer", nick: `nick-${token.clientId}` }),
  features: {
    devInteractions: { enabled: false },
    clientCredentials: { enabled: true },
    resourceIndicators: {
      enabled: true,
      defaultResource: (): string => "urn:kafka",
      getResourceServerInfo: (_: unknown, __: string, { clientId }: { clientId: string }): object => ({
        scope: "kafka",
        audience: clientId === "account" ? "account" : "kafka",
        accessTokenTTL: clientId === "brief" ? 20 : 3600,
        accessTokenFormat: "jwt",
        jwt: { sign: { alg: ALGORITHMS.includes(clientId) ? clientId : "RS256" } },
      }),
    },
  },
});

const tls = { key: readFileSync(`${home}/tls.key`), cert: readFileSync(`${home}/tls.crt`) };
createTlsServer(tls, provider.callback()).listen(Number(tlsPort), "127.0.0.1");
createServer(provider.callback()).listen(Number(port), "127.0.0.1");
