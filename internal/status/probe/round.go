package probe

import (
	"context"
	"crypto/rand"
	"slices"
	"strings"
	"time"
)

// A prober is a running probe.
type prober struct {
	o       Options
	conns   []*conn // by node; nil: not connected
	met     []bool  // nodes that have accepted a login once
	box     probeBox
	settled bool // a mailbox has been created once

	rounds, failed int
	samples        collection
	faults         faults
	last           error // the latest fault
}

// round connects to missing nodes, and measures from each node to every other one. It reports
// whether everything could be done. It returns an error only if further rounds would fail in the
// same way.
func (p *prober) round(ctx context.Context) (whole bool, err error) {
	whole = true
	for i, n := range p.o.Nodes {
		if p.conns[i] != nil {
			continue
		}
		c, err := dial(ctx, &p.o, n)
		switch {
		case err == nil:
			p.conns[i], p.met[i] = c, true
		case ctx.Err() != nil:
			return false, nil
		case !p.met[i] && lasting(err):
			return false, err
		default:
			p.fault(err)
			whole = false
		}
	}
	if ok, err := p.settle(ctx); !ok || err != nil {
		return false, err
	}
	for i := range p.conns {
		for j := range p.conns {
			if i == j {
				continue
			}
			from, to := p.conns[i], p.conns[j]
			if from == nil || to == nil {
				whole = false
				continue
			}
			x := exchange{p: p, from: from, to: to, mail: probeMail{"<" + strings.ToLower(rand.Text()) + "@" + domain + ">"}}
			if err := x.run(ctx); err != nil {
				if ctx.Err() != nil {
					return false, nil
				}
				p.lose(err, from, to)
				p.box.spoilt = true // the exchange may have left its message there
				whole = false
			}
		}
	}
	return whole, nil
}

// lose closes connections that an error has left in an unknown state. The next round connects
// again.
func (p *prober) lose(err error, conns ...*conn) {
	for _, c := range conns {
		c.close()
		p.conns[slices.Index(p.conns, c)] = nil
	}
	p.fault(err)
}

// live returns the open connections.
func (p *prober) live() []*conn {
	return slices.DeleteFunc(slices.Clone(p.conns), func(c *conn) bool { return c == nil })
}

func (p *prober) add(s Sample) {
	p.samples.add(s)
	if p.o.Each != nil {
		p.o.Each(s)
	}
}

func (p *prober) fault(err error) {
	p.last = err
	p.faults.add(err.Error(), time.Now())
	if p.o.Fault != nil {
		p.o.Fault(err)
	}
}

// close deletes the mailbox and ends the connections.
func (p *prober) close(ctx context.Context) error {
	err := p.leave(ctx)
	for i, c := range p.conns {
		if c != nil {
			c.logout()
			p.conns[i] = nil
		}
	}
	return err
}
