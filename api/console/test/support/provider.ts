// A real identity provider (oidc-provider), with HTTPS on loopback. Its host is `localhost`, so it is another site than the nodes.
import { execFile } from "node:child_process";
import { generateKeyPairSync, randomUUID } from "node:crypto";
import { once } from "node:events";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import type { IncomingMessage, RequestListener, ServerResponse } from "node:http";
import { createServer, type Server } from "node:https";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import Provider from "oidc-provider";

const CLIENT_ID = "console";
// The node must encode these characters for HTTP Basic.
const CLIENT_SECRET = "a secret: with+signs/%";
const LOGIN_FORM = `<!doctype html><title>Provider</title><form><label>Person <input name="person"></label>
<button>Continue</button><button name="cancel" value="yes">Cancel</button></form>`;

export class IdentityProvider {
  private answer: RequestListener | null = null;

  private constructor(
    private readonly server: Server,
    private readonly files: string,
    /** The groups of each person. */
    private readonly people: Record<string, string[]>,
  ) {
    server.on("request", (request, response) => (this.answer ? this.answer(request, response) : request.socket.destroy()));
  }

  /** Takes a port. The provider is down until `serve` is called. */
  static async listen(people: Record<string, string[]>): Promise<IdentityProvider> {
    const files = await mkdtemp(join(tmpdir(), "ledgermq-provider-"));
    const [key, cert] = [join(files, "key.pem"), join(files, "cert.pem")];
    const request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost -addext subjectAltName=DNS:localhost";
    await promisify(execFile)("openssl", [...request.split(" "), "-keyout", key, "-out", cert]);
    await writeFile(join(files, "secret"), `${CLIENT_SECRET}\n`);
    const server = createServer({ key: await readFile(key), cert: await readFile(cert) });
    await once(server.listen(0, "127.0.0.1"), "listening");
    return new IdentityProvider(server, files, people);
  }

  get issuer(): string {
    return `https://localhost:${(this.server.address() as AddressInfo).port}`;
  }

  /** The variables with which nodes use this provider. */
  settings(): Record<string, string> {
    return {
      LEDGERMQ_OIDC__ISSUER: this.issuer,
      LEDGERMQ_OIDC__CLIENT_ID: CLIENT_ID,
      LEDGERMQ_OIDC__CLIENT_SECRET: join(this.files, "secret"),
      LEDGERMQ_OIDC__AUTHORITY: join(this.files, "cert.pem"),
      LEDGERMQ_OIDC__SCOPES: "profile,groups",
    };
  }

  /** Serves the console at `origin`, with a new signing key. `groupsIn`: where the provider puts a person's claims. */
  serve(origin: string, algorithm: "RS256" | "ES256", groupsIn: "ID token" | "UserInfo"): void {
    const pair = algorithm === "RS256" ? generateKeyPairSync("rsa", { modulusLength: 2048 }) : generateKeyPairSync("ec", { namedCurve: "P-256" });
    const provider = new Provider(this.issuer, {
      clients: [
        { client_id: CLIENT_ID, client_secret: CLIENT_SECRET, redirect_uris: [`${origin}/console/login`], id_token_signed_response_alg: algorithm },
      ],
      jwks: { keys: [{ ...pair.privateKey.export({ format: "jwk" }), kid: randomUUID() }] },
      cookies: { keys: [randomUUID()] },
      pkce: { required: () => true },
      claims: { openid: ["sub"], profile: ["preferred_username"], groups: ["groups"] },
      conformIdTokenClaims: groupsIn === "UserInfo",
      // Its own login page loads a font from the internet.
      features: { devInteractions: { enabled: false } },
      ttl: { AccessToken: 600, Grant: 600, IdToken: 600, Interaction: 600, Session: 600 },
      findAccount: (_: unknown, sub: string) => {
        const name = sub.replace("id-of-", "");
        return { accountId: sub, claims: () => ({ sub, preferred_username: name, groups: this.people[name] }) };
      },
    });
    const protocol = provider.callback();
    this.answer = (request, response) => (request.url?.startsWith("/interaction/") ? logIn(provider, request, response) : protocol(request, response));
  }

  /** Drops all requests from now on. */
  fail(): void {
    this.answer = null;
  }

  async stop(): Promise<void> {
    this.server.closeAllConnections();
    this.server.close();
    await rm(this.files, { recursive: true, force: true });
  }
}

/** The provider's login page. It believes every name. */
async function logIn(provider: any, request: IncomingMessage, response: ServerResponse): Promise<unknown> {
  const form = new URLSearchParams(request.url?.split("?")[1]);
  if (form.has("cancel")) return provider.interactionFinished(request, response, { error: "access_denied" });
  if (!form.has("person")) return response.writeHead(200, { "content-type": "text/html" }).end(LOGIN_FORM);
  const accountId = `id-of-${form.get("person")}`;
  const grant = new provider.Grant({ accountId, clientId: CLIENT_ID });
  grant.addOIDCScope((await provider.interactionDetails(request, response)).params.scope);
  return provider.interactionFinished(request, response, { login: { accountId }, consent: { grantId: await grant.save() } });
}
