//go:build !linux

package admin

import "net"

func readCaller(*net.UnixConn) caller { return caller{} }
