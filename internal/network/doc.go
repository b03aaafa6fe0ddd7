// Package network groups the packages for sockets: the layers of a client's connection, idle
// connections, addresses and HTTP clients.
package network
