// Package monitor reports the state of a node by HTTP: whether it is alive (/healthz), whether load
// balancers should send clients to it (/readyz), metrics for Prometheus (/metrics) and, if enabled,
// Go's profiles (/debug/pprof/).
//
// The other packages count their own work and do not depend on Prometheus. This package reads their
// Stats for each request. The answers contain no user, client address or mailbox, but they are not
// meant for the public. There is no password: a Server answers only trusted addresses.
//
// With Prometheus' own counters in the measured code, two servers in one process would share their
// figures, and each command would look up its labels under a lock. The price is that the figures of
// different packages belong to slightly different moments. Labels have few values, all known
// beforehand: users, mailboxes and addresses are never labels.
package monitor
