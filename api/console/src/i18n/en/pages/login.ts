const login = {
  title: "Log in",
  lead: "This node uses access control.",
  user: "User",
  userHint: "The user name. Clients use it as their access key.",
  secret: "Secret",
  submit: "Log in",
  wrong: "Wrong user or secret, or the user is disabled.",
  withProvider: (provider: string) => `Sign in with ${provider}`,
  orSecret: "Or log in with a user and its secret:",
  finishing: "Signing in…",
  failed: "The sign-in failed",
  rulesOf: (users: readonly string[]) => `Has the rules of: ${users.join(", ")}`,
};

export default login;
