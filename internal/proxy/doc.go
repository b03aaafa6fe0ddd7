// Package proxy decides where a login or a delivery goes. One function, [Proxy.Route], answers for a
// name and a protocol: which account is this, under which name, on which server, at which addresses.
// It takes these steps:
//
//  1. The backend: the first one whose patterns match, unless an administrator has moved the user
//     (proxy.go).
//  2. The account: the backend's lookup may refuse or rename the user, and verify the password. Then
//     strip_domain and a master user's name give the name on the server (account.go).
//  3. The server: the lookup's host, or the director's choice in a pool, or the backend's address
//     (route.go).
//  4. The addresses of the protocol's service there, and their encryption (address.go).
//
// Each protocol then follows the route: IMAP opens the account in package upstream (imap.go). POP3,
// ManageSieve and submission give it to package passthrough (services.go), and deliveries to package lmtp
// (lmtp.go). Logins come here from package auth, which delays and logs wrong passwords. With
// login = "oauth", tokens from package grant take the place of the client's password (oauth.go).
package proxy
