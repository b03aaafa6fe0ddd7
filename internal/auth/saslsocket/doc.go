// Package saslsocket verifies logins for mail servers such as Postfix and Exim, so that users
// submit mail with the password of their mailbox.
//
// It is the server of Dovecot's authentication protocol, version 1.1
// (https://doc.dovecot.org/latest/developers/design/auth_protocol.html), as far as clients of a
// mail server need it. The mail server relays the SASL exchange with its own client, and learns
// only whether the login is right.
//
// The mail server sends passwords unencrypted, and reports client addresses that cannot be
// verified. So no other program may connect.
//
// If a password cannot be checked at the moment, the server closes the connection, unless other
// checks are running on it. The protocol has the parameter "temp" for this, but Postfix and Exim
// ignore it and would report a wrong password.
package saslsocket
