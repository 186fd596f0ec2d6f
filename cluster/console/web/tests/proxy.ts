// Apache with the manual's configuration, and an OpenID Connect provider for it.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { join } from "node:path";
// @ts-expect-error: the package has no types
import Provider from "oidc-provider";
import { PROVIDER_PORT, PROXY_PORT, type Site, signOnExample } from "./site";

export const PROXY = `https://127.0.0.1:${PROXY_PORT}`;
export const ISSUER = `http://127.0.0.1:${PROVIDER_PORT}`;

const GROUPS: Record<string, string[]> = { Ada: ["staff", "dhcp-admins"], Łucja: ["dhcp-admins"], hal: ["help-desk"] };
const MODULES = "mpm_event authn_core authz_core authz_user ssl headers proxy proxy_http auth_openidc".split(" ");

function startProvider() {
  const provider = new Provider(ISSUER, {
    clients: [{ client_id: "leasehold", client_secret: "CLIENT_SECRET", redirect_uris: [`${PROXY}/oidc`] }],
    claims: { email: ["email", "groups"] },
    // The library's own pages load fonts from the internet.
    features: { devInteractions: { enabled: false }, rpInitiatedLogout: { enabled: false } },
    renderError: (context: { body: unknown }, error: unknown) => {
      context.body = error;
    },
    findAccount: (_: unknown, accountId: string) => ({
      accountId,
      claims: () => ({ sub: accountId, email: `${accountId}@example.net`, groups: GROUPS[accountId] }),
    }),
  });

  const serve = provider.callback();
  return createServer(async (request, response) => {
    const { pathname, searchParams } = new URL(request.url ?? "", ISSUER);
    if (!pathname.startsWith("/interaction/")) return serve(request, response);

    const accountId = searchParams.get("user");
    if (!accountId)
      return response.setHeader("content-type", "text/html; charset=utf-8").end("<form><input name=user></form>");

    const grant = new provider.Grant({ accountId, clientId: "leasehold" });
    grant.addOIDCScope("openid email");
    await provider.interactionFinished(request, response, {
      login: { accountId },
      consent: { grantId: await grant.save() },
    });
  }).listen(PROVIDER_PORT, "127.0.0.1");
}

/** Returns a function that stops both. */
export async function startProxy(site: Site) {
  const read = (name: string) => readFileSync(join(site.dir, "certs", name), "utf8");
  site.write("dhcp.pem", read("store-store-1.pem") + read("store-store-1.key"));
  site.write("leasehold-ca.pem", read("ca.pem"));

  const host = signOnExample("apache")
    .replace("*:443", `*:${PROXY_PORT}`)
    .replace("https://id.example.net", ISSUER)
    .replace("https://dhcp1.example.net:8547", site.origin("store-1").replace("127.0.0.1", "localhost"))
    .replace("dhcp.example.net", "127.0.0.1")
    .replace("PROXY_TOKEN", await site.token("sign-on", "admin"))
    .replaceAll("/etc/apache2", site.dir);
  const lines = [
    ...MODULES.map((name) => `LoadModule ${name}_module /usr/lib/apache2/modules/mod_${name}.so`),
    `Listen 127.0.0.1:${PROXY_PORT}`,
    "ServerName 127.0.0.1",
    "User nobody",
    "Group nogroup",
    "DefaultRuntimeDir .",
    "PidFile apache.pid",
    'ErrorLog "|/bin/cat"',
    "LogLevel error",
    host,
  ];
  const args = ["-d", site.dir, "-f", site.write("apache.conf", lines.join("\n")), "-DFOREGROUND"];

  const provider = startProvider();
  // Apache may signal its whole process group when it stops.
  const apache = spawn("/usr/sbin/apache2", args, { stdio: "inherit", detached: true });
  return async () => {
    provider.close();
    if (apache.kill()) await once(apache, "exit");
  };
}
