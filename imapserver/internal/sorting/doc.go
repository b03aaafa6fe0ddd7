// Package sorting orders the messages of a mailbox for the commands SORT and THREAD (RFC 5256).
//
// Messages are ordered by values that never change, such as their dates and subjects. A [Table]
// keeps these values in memory, and a [Cache] has the Tables of the mailboxes that were sorted
// last. [Order] and the functions for threads are pure. They work on a [Selection], and know a
// message only by its index there.
//
// The values need no invalidation: new messages are added at the next command, and the search
// decides which messages exist. A column in the stores would only make the first SORT faster.
// 100,000 messages take 1.2 MB to be sorted by date, and about 7 MB by subject. Message IDs are
// compared by 64-bit hashes with a secret of the process.
//
// Running commands need about 200 bytes for each message, and wait for each other beyond the limit.
// One user gets at most half of it.
package sorting
