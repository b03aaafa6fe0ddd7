package node

import (
	"context"
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"syscall"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/config"
)

// A single node that stops leaves the sockets of [[listen]] in systemd's file descriptor store, and
// its successor takes them back. New connections wait in the sockets' backlogs meanwhile.
//
// The store is empty while the node runs, so a drain or a crash closes the ports. Socket activation
// would keep them open, and a connection would start a stopped service again.

// keepsListeners reports whether connections should wait during a restart. Behind a load balancer
// they must be refused, so that it takes another node.
func keepsListeners(c *config.Config) bool {
	return hasFDStore() && !c.Cluster.Enabled && c.Server.DrainOnStop == 0
}

// storeListeners leaves the open listeners of [[listen]] to the next process.
func (s *Server) storeListeners() {
	if !s.usesFDStore || !keepsListeners(s.config.Load()) || s.drainer.Draining() {
		return
	}
	for _, l := range s.drainer.Listeners() { // after a drain, those in s.listeners are closed
		storeListener(l.Listener, s.log)
	}
	for _, l := range s.listeners {
		if l.Protocol == config.ProtocolLMTP || l.Protocol == config.ProtocolSASL {
			storeListener(l.Listener, s.log)
		}
	}
}

// storeListener keeps the socket of ln open after ln is closed.
func storeListener(ln net.Listener, log zerolog.Logger) {
	err := addToFDStore(ln)
	if err != nil {
		log.Warn().Err(err).Stringer("address", ln.Addr()).
			Msg("cannot pass a listener to systemd; it refuses connections until the next start")
		return
	}
	if unix, ok := ln.(*net.UnixListener); ok {
		unix.SetUnlinkOnClose(false)
	}
}

// inheritedListeners are the listeners of the previous process that are not in use yet, by their
// address in [[listen]]. Their connections begin with Go's TCP probes, until the node's frontend.Set
// chooses its own.
type inheritedListeners map[string]net.Listener

// inheritListeners takes the stored listeners that c still has, and closes the others.
func inheritListeners(ctx context.Context, c *config.Config, log zerolog.Logger) inheritedListeners {
	inherited := inheritedListeners{}
	for _, file := range takeFromFDStore() {
		ln, err := net.FileListener(file)
		file.Close() // ln has a copy
		if err != nil {
			log.Warn().Err(err).Msg("cannot use a listener of the previous process")
			continue
		}
		if !inherited.adopt(ln, c.Listen) {
			discardListener(ctx, ln)
		}
	}
	return inherited
}

// adopt adds ln if it can serve one of the configured addresses.
func (in inheritedListeners) adopt(ln net.Listener, configured []config.Listen) bool {
	for _, l := range configured {
		if !listensAt(ln.Addr(), l) {
			continue
		}
		if unix, ok := ln.(*net.UnixListener); ok {
			err := reuseSocketFile(l)
			if err != nil {
				return false // listenOn creates a new file, or explains the fault
			}
			unix.SetUnlinkOnClose(true)
		}
		in[l.Address] = ln
		return true
	}
	return false
}

// listen returns the inherited listener for l, or else opens one. The caller must close it.
func (in inheritedListeners) listen(ctx context.Context, l config.Listen) (net.Listener, error) {
	ln, found := in[l.Address]
	if !found {
		return listenOn(ctx, l)
	}
	delete(in, l.Address)
	return ln, nil
}

// store leaves the listeners to the next process, if a stop interrupts the start.
func (in inheritedListeners) store(c *config.Config, log zerolog.Logger) {
	if !keepsListeners(c) {
		return
	}
	for _, ln := range in {
		storeListener(ln, log)
	}
}

func (in inheritedListeners) close(context.Context) error {
	var errs []error
	for _, ln := range in {
		errs = append(errs, ln.Close())
	}
	return errors.Join(errs...)
}

// listensAt reports whether listenOn would bind l to this address.
func listensAt(bound net.Addr, l config.Listen) bool {
	network, address := l.Network()
	tcp, isTCP := bound.(*net.TCPAddr)
	if !isTCP {
		return network == "unix" && address == bound.String()
	}
	wanted, err := net.ResolveTCPAddr(network, address)
	if err != nil || wanted.Port != tcp.Port {
		return false
	}
	if wanted.IP == nil || wanted.IP.IsUnspecified() {
		return tcp.IP.IsUnspecified() // Go binds ":143", "0.0.0.0:143" and "[::]:143" alike
	}
	return wanted.IP.Equal(tcp.IP) && wanted.Zone == tcp.Zone
}

// reuseSocketFile gives the file of an inherited Unix socket the mode of l. It fails if the file is
// gone, or if a new one would get another group.
func reuseSocketFile(l config.Listen) error {
	_, path := l.Network()
	file, err := os.Lstat(path)
	if err != nil {
		return err
	}
	if file.Mode().Type() != fs.ModeSocket {
		return errors.New("the file is no socket")
	}
	if int(file.Sys().(*syscall.Stat_t).Uid) != os.Geteuid() {
		return nil // an administrator has given it to the MTA
	}
	dir, err := os.Stat(filepath.Dir(path))
	if err != nil {
		return err
	}
	group := uint32(os.Getegid())
	if dir.Mode()&fs.ModeSetgid != 0 { // this is how Postfix gets access
		group = dir.Sys().(*syscall.Stat_t).Gid
	}
	if file.Sys().(*syscall.Stat_t).Gid != group {
		return errors.New("the socket has another group")
	}
	mode, err := l.Mode()
	if err != nil {
		return err
	}
	return os.Chmod(path, mode)
}

// discardListener frees the address of an inherited listener at once. Closing it would not suffice,
// because systemd closes its copy at some later time.
func discardListener(ctx context.Context, ln net.Listener) {
	// After a failure, listenOn reports the address as taken if the node needs it.
	_ = withSocket(ln, func(fd int) error { return syscall.Shutdown(fd, syscall.SHUT_RDWR) })
	ln.Close()
	if unix, ok := ln.Addr().(*net.UnixAddr); ok {
		_ = removeStale(ctx, unix.Name) // another program may have the path by now
	}
}
