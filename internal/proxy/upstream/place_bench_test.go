package upstream

import (
	"fmt"
	"runtime"
	"testing"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

// BenchmarkAttach keeps each of 100,000 users on one of 50 servers. It measures
// the time that this adds to a login, and the memory for each user.
func BenchmarkAttach(b *testing.B) {
	const users, servers = 100_000, 50
	o := options(&imapclient.Dialer{Addr: "home:143"})
	o.ManyServers = true
	s := Open(StoreOptions{Servers: []ServerOptions{o}, Log: zerolog.Nop(), Spool: SpoolOptions{Dir: b.TempDir()}})
	defer s.Close()
	of := s.serverList()[0].placed
	visit := func(i int) *affinity {
		place := Place{Address: fmt.Sprintf("imap%d:993", i%servers)}
		st, err := s.attach(b.Context(), of, fmt.Sprintf("user%d@example.org", i), place)
		if err != nil {
			b.Fatal(err)
		}
		return st
	}
	heap := func() int64 {
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	before, stays := heap(), make([]*affinity, users)
	for i := range stays {
		stays[i] = visit(i)
	}
	memory := heap() - before
	if n := len(s.ServerStats()); n != servers {
		b.Errorf("%d servers", n)
	}
	i := 0
	for b.Loop() {
		visit(i % users).done()
		i++
	}
	b.ReportMetric(float64(memory)/users, "B/user")
	for _, st := range stays {
		st.done()
	}
	if len(of.affinities) > 0 {
		b.Errorf("%d stays are left", len(of.affinities))
	}
}
