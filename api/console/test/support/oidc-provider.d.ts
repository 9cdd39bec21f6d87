// The package has no types, and those of others would bring in a dozen packages for one test.
declare module "oidc-provider";
