// Package imapimport imports accounts from another IMAP server into a store. The first run imports
// everything. Each further run imports the changes since the previous one: new messages, flags and,
// on request, expunges.
//
// In this package, *remote* means the other server, and *local* the store that receives the mail.
// Identifiers use *there* for the remote and *here* for the local side.
//
// For each account, a State records the pairs of remote and local messages, and the remote flags.
// So the import can find out which flags have changed on the remote server, and keeps local changes
// of other flags. If a message is missing from the State, the import recognises it by its content.
// This happens after a run was killed, or if the remote server has assigned new UIDs.
//
// The store keeps the State beside the mail. So after a restore, the import fetches the messages
// that the store has lost, but not those that users had deleted before the backup.
//
// A State takes about 11 bytes for each message, with eight bytes of a hash. The hash covers
// Message-ID and Received if the message has both, and otherwise the whole message. So the State
// need not be synced after each batch. It does not depend on the name of the remote server, which
// often changes before the last run. After such a change, a few messages are compared before the
// stored UIDs are used.
//
// If the State is lost, messages with the same UID, size and date count as equal, and messages that
// users have deleted locally are imported again.
package imapimport
