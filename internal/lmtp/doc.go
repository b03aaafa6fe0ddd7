// Package lmtp receives mail: from an MTA by LMTP (RFC 2033) on a Unix socket or TCP, and from
// `imapd deliver` by Deliver. In both cases it first receives the whole message. Then it filters and stores
// the message for one recipient after the other, and reports the result for each.
//
// Mail is delivered at least once. If the store cannot tell whether it has stored the message, the
// reply asks the sender to try again.
//
// Replies for one recipient, after RCPT or after the message (RFC 3463):
//
//	550 5.1.1  no such user
//	553 5.1.3  the address is invalid for users
//	450 4.2.1  the user is disabled; temporary, since the user may be enabled again
//	452 4.2.2  over quota, or 552 5.2.2 (Options.OverQuotaPermanent)
//	552 5.3.4  the message is too big
//	452 4.3.1  another limit, such as Options.SpoolSize
//	550 5.7.1  a filter has rejected the mail
//	451 4.2.4  the MTA cannot take a filter's redirect now
//	451 4.4.6  the route to the user's server leads back to this Server
//	451 4.3.0  any other failure that is not caused by the message
//
// Replies that end a connection: 421 4.3.2 at shutdown, while draining, or if there are more than
// Options.MaxConnections; 421 4.4.2 after a timeout; 421 4.7.1 for an untrusted address or a PROXY
// header.
package lmtp
