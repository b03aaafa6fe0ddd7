// Package managesieve serves ManageSieve (RFC 5804) for a user of the built-in store, from the login
// on. Package passthrough has the greeting, STARTTLS and AUTHENTICATE.
package managesieve
