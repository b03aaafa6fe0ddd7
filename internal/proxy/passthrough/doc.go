// Package passthrough is the frontend of POP3, ManageSieve and message submission. It speaks these
// protocols until a client has sent its credentials. Then it logs in to the user's server, and passes
// data in both directions: the bytes of POP3 and ManageSieve without reading them, and submission
// command by command. For users of the built-in store, a LocalService takes the place of the server.
package passthrough
