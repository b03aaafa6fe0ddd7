// An OpenID provider for tests. Its sign-in page accepts any name and password.
// usage: node provider.mjs ISSUER PORT SECONDS-OF-AN-ACCESS-TOKEN

import Provider from 'oidc-provider';

const [issuer, port, seconds] = process.argv.slice(2);
const lifetime = Number(seconds);
const day = 24 * 60 * 60;

const signsUsersIn = {
  application_type: 'native', // any port in the redirect URI
  redirect_uris: ['http://127.0.0.1'],
  grant_types: ['authorization_code', 'refresh_token', 'urn:ietf:params:oauth:grant-type:device_code'],
};

const provider = new Provider(issuer, {
  clients: [
    { client_id: 'starling', token_endpoint_auth_method: 'none', ...signsUsersIn },
    { client_id: 'confidential', client_secret: 'client-secret', ...signsUsersIn },
    { client_id: 'tenant', client_secret: 'client-secret', grant_types: ['client_credentials'], response_types: [] },
    { client_id: 'dovecot', client_secret: 'client-secret', grant_types: [], response_types: [] },
  ],
  features: {
    clientCredentials: { enabled: true },
    deviceFlow: { enabled: true },
    introspection: { enabled: true, allowedPolicy: () => true },
    revocation: { enabled: true },
  },
  clockTolerance: 0,
  pkce: { required: () => true },
  rotateRefreshToken: true,
  ttl: {
    AccessToken: lifetime,
    ClientCredentials: lifetime,
    DeviceCode: 600,
    Grant: day,
    IdToken: day,
    Interaction: day,
    RefreshToken: day,
    Session: day,
  },
});
provider.on('grant.error', (_, error) => console.log('refused:', error.error, error.error_detail));
provider.on('grant.revoked', (_, id) => console.log('revoked grant', id));
provider.listen(Number(port), '127.0.0.1');
