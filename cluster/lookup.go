package cluster

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/base/textfile"
)

// Limits of address lookups.
const (
	maxJoinFile   = 64 << 10 // bytes
	maxJoin       = 1024     // seeds, and addresses of one seed
	lookupTimeout = 5 * time.Second
)

// A seed is a host in Options.Join, in its file or in its SRV records. Its addresses may be those of
// one node or of several.
type seed struct {
	host      string // a name or an IP address; after an error possibly the whole item
	port      uint16
	addresses []netip.AddrPort
	err       error // of the lookup
}

// String returns the seed as an operator would write it.
func (s seed) String() string {
	if s.isName() && s.port == DefaultPort {
		return s.host
	}
	return net.JoinHostPort(s.host, strconv.Itoa(int(s.port)))
}

// isName reports whether the host is not an IP address.
func (s seed) isName() bool {
	_, err := netip.ParseAddr(s.host)
	return err != nil
}

// isNamed reports whether the host has the name of a node, with or without a domain.
func (s seed) isNamed(node string) bool {
	host := strings.ToLower(strings.TrimSuffix(s.host, "."))
	return s.isName() && (host == node || strings.HasPrefix(host, node+".") || strings.HasPrefix(node, host+"."))
}

// meansLoopback reports whether the operator has written a loopback address. Other names may resolve
// to one too: Debian maps a machine's own name to 127.0.1.1.
func (s seed) meansLoopback() bool {
	a, err := netip.ParseAddr(s.host)
	return s.host == "localhost" || err == nil && a.IsLoopback()
}

// lookUp resolves the items of Options.Join. An error concerns only its own seed.
func lookUp(ctx context.Context, r Resolver, items []string) []seed {
	return lookUpEach(items, func(item string) []seed {
		path, ok := strings.CutPrefix(item, "file:")
		if !ok {
			return lookUpItem(ctx, r, item)
		}
		lines, err := readJoinFile(path)
		if err != nil {
			return []seed{{host: item, err: err}}
		}
		return lookUpEach(lines, func(line string) []seed { return lookUpItem(ctx, r, line) })
	})
}

// lookUpEach runs all lookups at once, so that a slow one does not delay the others.
func lookUpEach[T any](list []T, lookUp func(T) []seed) []seed {
	found := make([][]seed, min(len(list), maxJoin))
	var work sync.WaitGroup
	for i := range found {
		work.Go(func() { found[i] = lookUp(list[i]) })
	}
	work.Wait()
	seeds := slices.Concat(found...)
	return seeds[:min(len(seeds), maxJoin)]
}

// lookUpItem resolves srv:NAME, host:port or host.
func lookUpItem(ctx context.Context, r Resolver, item string) []seed {
	if name, ok := strings.CutPrefix(item, "srv:"); ok {
		return lookUpSRV(ctx, r, name)
	}
	host, port := item, uint16(DefaultPort)
	if h, p, err := net.SplitHostPort(item); err == nil {
		v, err := strconv.ParseUint(p, 10, 16)
		if err != nil {
			return []seed{{host: item, err: fmt.Errorf("port of %q: %w", item, err)}}
		}
		host, port = h, uint16(v)
	}
	return []seed{lookUpHost(ctx, r, strings.Trim(host, "[]"), port)}
}

func lookUpSRV(ctx context.Context, r Resolver, name string) []seed {
	limited, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	_, records, err := r.LookupSRV(limited, "", "", name) // after a malformed record, it returns the others
	seeds := lookUpEach(records, func(s *net.SRV) []seed {
		return []seed{lookUpHost(ctx, r, strings.TrimSuffix(s.Target, "."), s.Port)}
	})
	if err != nil {
		seeds = append(seeds, seed{host: "srv:" + name, err: err})
	}
	return seeds
}

// lookUpHost resolves a host name. An IP address is returned as it is.
func lookUpHost(ctx context.Context, r Resolver, host string, port uint16) seed {
	s := seed{host: host, port: port}
	if ip, err := netip.ParseAddr(host); err == nil {
		s.addresses = []netip.AddrPort{netip.AddrPortFrom(ip.Unmap(), port)}
		return s
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	var ips []netip.Addr
	ips, s.err = r.LookupNetIP(ctx, "ip", host)
	for _, ip := range ips[:min(len(ips), maxJoin)] {
		s.addresses = append(s.addresses, netip.AddrPortFrom(ip.Unmap(), port))
	}
	return s
}

// readJoinFile returns the items of a file: one in each line, without empty lines and comments (#).
func readJoinFile(path string) ([]string, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, maxJoinFile+1))
	if err != nil {
		return nil, err
	}
	if len(b) > maxJoinFile {
		return nil, fmt.Errorf("%s is larger than %d bytes", path, maxJoinFile)
	}
	var items []string
	for line := range strings.Lines(textfile.Decode(b)) {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		if strings.HasPrefix(line, "file:") {
			return nil, fmt.Errorf("%s: a file with addresses cannot refer to another file", path)
		}
		items = append(items, line)
	}
	return items, nil
}
