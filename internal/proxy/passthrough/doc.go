// Package passthrough serves POP3, ManageSieve and message submission for users whose mail is on other
// servers. It speaks these protocols until a client has sent its credentials. Then it logs in to the
// user's server, and passes data in both directions: the bytes of POP3 and ManageSieve without reading
// them, and submission command by command.
package passthrough
