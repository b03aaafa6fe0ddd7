// Package node is the running server, from its configuration to its shutdown. It connects all other
// packages, and is the only one that opens the stores.
//
// Start (start.go) opens the store, joins the cluster and opens the listeners. Server.Run
// (server.go) serves until it is stopped. Each further file connects one part, and is named for it.
package node

// Version is the version of the program. The linker sets it.
var Version = "unknown"
