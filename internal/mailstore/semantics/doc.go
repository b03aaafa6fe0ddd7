// Package semantics computes the effects of changes, in the same way for all stores that keep mail
// themselves. From the state of a mailbox and the rows of its messages it computes the Change of a
// STORE, EXPUNGE, APPEND, COPY or MOVE, and the events of a RENAME. The stores only read rows,
// and write the rows that the Change names. The package also has the limits of keywords, special
// uses and UIDVALIDITY, and finds faults in the recorded state of a mailbox. It does no I/O.
package semantics
