// Package tracing is the live protocol trace of "imapd trace".
//
// Each node has a [Hub] with the traces that run on it. Each connection has a [Slot], one word that
// is empty unless a trace may want the connection. Then it holds a [Tap], which gets the bytes of
// both directions above TLS and compression. The Tap splits them into lines and literals
// (stream.go), and the grammar of the protocol decides which part of each line may be shown
// (imap.go, pop3.go, sieve.go, smtp.go). So secrets never enter a queue or leave the node.
//
// [Collect] runs on the node of the operator's command. It polls all nodes, and each poll renews
// the lease of the trace there.
//
// The grammars show only what they recognize, because hiding by patterns misses literals and SASL
// continuations. A new IMAP command shows only its name until it is listed in imapCommands. The
// real parser says where commands begin, so a refused literal cannot mislead a grammar, and a Tap
// that starts in the middle hides everything up to the next boundary.
//
// The context of a command carries its Tap to the backend's connection. Work that a command hands
// to another goroutine must call AskServer, or its answer is marked as coming from the cache.
package tracing
