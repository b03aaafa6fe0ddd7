// Package rawio makes system calls on sockets without telling Go's runtime.
//
// The runtime expects that a system call may block. So each call in an idle process wakes the
// monitor thread, which then runs several times before it sleeps again. For a proxy that costs more
// than the call itself. Go's sockets never block, so these calls need no monitor.
//
// The ordinary calls are used for other connections than TCP, on other systems than Linux, and
// under the race detector, which learns from them that a read follows a write.
package rawio
