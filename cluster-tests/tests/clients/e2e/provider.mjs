// An OIDC provider on loopback. Any password works, and the login `ann+a+b` is Ann in the groups a and b.
//   usage: node provider.mjs MODULE PORT CLIENT_SECRET REDIRECT_URI...

const [module, port, secret, ...redirectUris] = process.argv.slice(2);
const { default: Provider } = await import(module);

const provider = new Provider(`http://localhost:${port}`, {
  clients: [{ client_id: "holdfast", client_secret: secret, redirect_uris: redirectUris }],
  pkce: { required: () => true },
  claims: { openid: ["sub", "name", "preferred_username", "groups"] },
  findAccount(_, sub) {
    const [name, ...groups] = sub.split("+");
    return { accountId: sub, claims: () => ({ sub, name, preferred_username: name, groups }) };
  },
});
// The built-in pages would load a web font.
provider.use(async (context, next) => {
  await next();
  if (typeof context.body === "string") context.body = context.body.replace(/@import url\(.*?\);/g, "");
  if (context.path === "/favicon.ico") context.status = 204;
});
provider.listen(Number(port), "127.0.0.1", () => console.log("listening"));
