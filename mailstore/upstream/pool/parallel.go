package pool

// Parallel reports whether two commands of the account can expect a connection each.
func (a *Account) Parallel() bool {
	return a.server.o.MaxConnections > 1 && !a.limit.seen() && !a.server.limit.seen()
}
