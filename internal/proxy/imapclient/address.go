package imapclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/starling-mail/starling/internal/network/hostport"
	"github.com/starling-mail/starling/internal/network/shortage"
	"github.com/starling-mail/starling/internal/proxy/deadaddresses"
)

// A target is one address of a server.
type target struct {
	addr string // host:port
	name string // in the certificate
}

// DialTCP connects to the first address that accepts a connection, and sends nothing. It also
// returns the host name that the server's certificate must have.
func (d *Dialer) DialTCP(ctx context.Context) (nc net.Conn, host string, err error) {
	nc, host, faults := d.dialTargets(ctx)
	if nc != nil {
		d.addresses().SetDown(d.Addr, false)
		return nc, host, nil
	}
	if ctx.Err() == nil {
		d.addresses().SetDown(d.Addr, !slices.ContainsFunc(faults, isOwnFault))
	}
	return nil, "", errors.Join(faults...)
}

// isOwnFault reports whether a connection has failed because of this node, and not of the network or
// the server.
func isOwnFault(err error) bool {
	_, ofNetwork := errors.AsType[net.Error](err)
	return err != nil && (!ofNetwork || shortage.Is(err))
}

// dialTargets tries the addresses in turn. Without a connection it returns the faults, of which some
// may be nil.
func (d *Dialer) dialTargets(ctx context.Context) (nc net.Conn, host string, faults []error) {
	if t := d.CurrentTimeouts().Dial; t > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, t)
		defer cancel()
	}
	targets, err := d.targets(ctx)
	if len(targets) == 0 && err == nil {
		targets = []target{{}} // Connect may need no address
	}
	var alive, dead []target
	for _, t := range targets {
		if d.isDead(t.addr) {
			dead = append(dead, t)
		} else {
			alive = append(alive, t)
		}
	}
	targets = append(alive, dead...)
	faults = []error{err}
	var unreachable []target
	for i, t := range targets {
		nc, err := d.connectTo(ctx, t.addr, len(targets)-i)
		if err != nil {
			faults = append(faults, err)
			if !shortage.Is(err) {
				unreachable = append(unreachable, t)
			}
			continue
		}
		for _, failed := range unreachable {
			d.addresses().MarkDead(d.Addr, failed.addr)
		}
		d.addresses().MarkAlive(d.Addr, t.addr)
		return nc, t.name, nil
	}
	return nil, "", faults
}

func (d *Dialer) addresses() *deadaddresses.Addresses { return cmp.Or(d.Addresses, &d.ownAddresses) }

// isDead reports whether an address should be tried last.
func (d *Dialer) isDead(addr string) bool { return d.addresses().IsDead(d.Addr, addr, d.recheck) }

// recheck tests an address that was dead.
func (d *Dialer) recheck(addr string) error {
	ctx, cancel := context.WithTimeout(context.Background(), cmp.Or(d.CurrentTimeouts().Dial, deadaddresses.RecheckEvery))
	defer cancel()
	connect := d.Connect
	if connect == nil {
		connect = new(net.Dialer).DialContext
	}
	nc, err := connect(ctx, "tcp", addr)
	if err != nil {
		return err
	}
	defer nc.Close()
	if d.Check != nil {
		if err := d.Check(nc); err != nil {
			return err
		}
	}
	if d.hadSilentAddress.Load() && d.isSilent(ctx, nc) {
		return errSilent
	}
	return nil
}

var errSilent = errors.New("the address accepts connections, but does not greet")

// isSilent reports whether an IMAP server leaves a new connection without an answer.
func (d *Dialer) isSilent(ctx context.Context, nc net.Conn) bool {
	trial := d.To(nc.RemoteAddr().String(), d.Security)
	trial.Observe, trial.Addresses, trial.Trace = nil, nil, nil
	trial.Connect = func(context.Context, string, string) (net.Conn, error) { return nc, nil }
	c, err := trial.Dial(ctx)
	if err == nil {
		c.Close()
	}
	return isTimeout(err)
}

func isTimeout(err error) bool {
	return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded)
}

// noteSilent marks the address of a connection that has got no greeting, if its host has other addresses.
// Servers in a list keep their order: they may differ, and the first one may only be full.
func (d *Dialer) noteSilent(ctx context.Context, nc net.Conn, host string) {
	remote, ok := nc.RemoteAddr().(*net.TCPAddr)
	if !ok || d.Connect != nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	family := "ip6"
	if remote.IP.To4() != nil {
		family = "ip4"
	}
	if all, _ := net.DefaultResolver.LookupNetIP(ctx, family, host); len(all) > 1 {
		d.hadSilentAddress.Store(true)
		d.addresses().MarkDead(d.Addr, remote.String())
	}
}

var errSkipped = errors.New("skipped, because it has failed before")

// dialName connects to a host, which may have several IP addresses. Package net tries those of one
// family in turn, and begins with the other family after 300 ms. dialName lets it skip the dead ones,
// unless all others fail.
func (d *Dialer) dialName(ctx context.Context, addr string) (net.Conn, error) {
	nc, skipped, err := d.dialIPs(ctx, addr, d.isDead)
	if err == nil || len(skipped) == 0 {
		return nc, err
	}
	for _, ip := range skipped { // even if no time is left: the next attempt must try them
		d.addresses().MarkAlive(d.Addr, ip)
	}
	if ctx.Err() != nil {
		return nil, err
	}
	nc, _, err = d.dialIPs(ctx, addr, func(string) bool { return false })
	return nc, err
}

// dialIPs connects to one of a host's IP addresses, except those that skip chooses. It marks the
// addresses that have failed before one of their family has worked.
func (d *Dialer) dialIPs(ctx context.Context, addr string, skip func(ip string) bool) (nc net.Conn, skipped []string, err error) {
	var mu sync.Mutex
	var left []string
	tried := make(map[string][]string) // by family
	dialer := d.CurrentTimeouts().dialer()
	control := dialer.Control
	dialer.Control = func(family, ip string, socket syscall.RawConn) error {
		mu.Lock()
		defer mu.Unlock()
		if ip != addr && skip(ip) {
			left = append(left, ip)
			return errSkipped
		}
		tried[family] = append(tried[family], ip)
		if control == nil {
			return nil
		}
		return control(family, ip, socket)
	}
	nc, err = dialer.DialContext(ctx, "tcp", addr)

	mu.Lock()
	defer mu.Unlock()
	if err != nil {
		return nil, slices.Clone(left), err
	}
	for _, list := range tried {
		failures := max(slices.Index(list, nc.RemoteAddr().String()), 0)
		for _, ip := range list[:failures] {
			d.addresses().MarkDead(d.Addr, ip)
		}
	}
	return nc, nil, nil
}

// connectTo connects to one of the addresses that are left. They share the remaining time equally, so
// one that does not answer leaves time for the others.
func (d *Dialer) connectTo(ctx context.Context, addr string, left int) (nc net.Conn, err error) {
	if end, ok := ctx.Deadline(); ok && left > 1 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(end)/time.Duration(left))
		defer cancel()
	}
	if d.Connect != nil {
		nc, err = d.Connect(ctx, "tcp", addr)
	} else {
		nc, err = d.dialName(ctx, addr)
	}
	if err == nil && d.Check != nil {
		err = d.Check(nc)
		if err != nil {
			nc.Close()
		}
	}
	return nc, err
}

// targets returns the addresses in Addr. The error tells which names or SRV records could not be found.
func (d *Dialer) targets(ctx context.Context) (list []target, err error) {
	for addr := range strings.FieldsSeq(d.Addr) {
		if domain, ok := strings.CutPrefix(addr, "srv:"); ok {
			found, lookupErr := d.lookupSRV(ctx, domain)
			err = errors.Join(err, lookupErr)
			for _, t := range found {
				resolved, lookupErr := d.resolve(ctx, t)
				list, err = append(list, resolved...), errors.Join(err, lookupErr)
			}
			continue
		}
		found, lookupErr := d.resolve(ctx, target{addr, hostport.Host(addr)})
		list, err = append(list, found...), errors.Join(err, lookupErr)
	}
	return list, err
}

// resolve returns a target for each IP address of a host, unless package net may choose among them.
func (d *Dialer) resolve(ctx context.Context, t target) (list []target, err error) {
	host, port, err := net.SplitHostPort(t.addr)
	if err != nil || d.Connect != nil {
		return []target{t}, nil
	}
	ordered, err := d.addresses().Resolve(ctx, host)
	if err != nil {
		return nil, err
	}
	if len(ordered) == 0 {
		return []target{t}, nil
	}
	for _, ip := range ordered {
		list = append(list, target{net.JoinHostPort(ip, port), t.name})
	}
	return list, nil
}

// lookupSRV returns the hosts in the SRV records of a domain (RFC 6186 §3.2). Anybody who can forge
// answers of the DNS can name any host. So the certificate must belong to the domain.
func (d *Dialer) lookupSRV(ctx context.Context, domain string) (list []target, err error) {
	service, lookup := "imap", d.LookupSRV
	if d.Security == TLS {
		service = "imaps"
	}
	if lookup == nil {
		lookup = net.DefaultResolver.LookupSRV
	}
	records, err := d.addresses().ResolveSRV(ctx, "srv:"+domain, func(ctx context.Context) ([]*net.SRV, error) {
		_, records, err := lookup(ctx, service, "tcp", domain)
		if len(records) > 0 { // after a malformed record, the others come with an error
			return records, nil
		}
		return nil, err
	})
	for _, r := range records {
		host := strings.TrimSuffix(r.Target, ".")
		if host == "" { // the domain has no such service
			continue
		}
		name := domain
		if strings.HasSuffix(strings.ToLower(host), "."+strings.ToLower(domain)) {
			name = host
		}
		list = append(list, target{net.JoinHostPort(host, strconv.Itoa(int(r.Port))), name})
	}
	if len(list) == 0 && err == nil {
		err = fmt.Errorf("the domain %s has no SRV record for _%s._tcp", domain, service)
	}
	return list, err
}
