// Package clustertest simulates a cluster: whole nodes (bus, cluster, trackers, IMAP sessions) over
// one store in memory. The network loses, delays, repeats and reorders packets, and is cut and
// repaired; nodes freeze, die and restart. The whole simulation runs in one bubble of
// testing/synctest, and a seed determines all its events. Clients check each response immediately
// against earlier responses and the changes committed to the store. At the end, each client must
// know exactly the store's content, and a durable group must have handled all changes in order.
//
// To repeat a seed exactly, with its log:
//
//	go test ./internal/testsupport/clustertest -run TestSeeds -first 4711 -seeds 1 -v
package clustertest
