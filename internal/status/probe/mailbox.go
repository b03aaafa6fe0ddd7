package probe

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/base/pause"
)

// A probeBox is the mailbox in which a probe works.
type probeBox struct {
	name   string // empty: none yet
	made   time.Time
	spoilt bool // an earlier exchange may have left messages in it
}

// The name of a probe's mailbox is imapd-probe-, its creation time (UTC) and random letters. The
// creation time shows other probes which mailboxes belong to dead probes.
const (
	boxPrefix = "imapd-probe-"
	boxTime   = "20060102-150405"
	boxRandom = 6 // characters
)

func newBoxName(now time.Time) string {
	return boxPrefix + now.UTC().Format(boxTime) + "-" + strings.ToLower(rand.Text()[:boxRandom])
}

// boxMade returns the creation time of a probe's mailbox by its name, and false for other names.
func boxMade(name string) (time.Time, bool) {
	rest, ok := strings.CutPrefix(name, boxPrefix)
	if !ok || len(rest) != len(boxTime)+1+boxRandom || rest[len(boxTime)] != '-' {
		return time.Time{}, false
	}
	at, err := time.Parse(boxTime, rest[:len(boxTime)])
	return at, err == nil
}

// settle makes sure that the mailbox exists and that all connections have it selected. It closes
// connections that fail, and reports whether the round can continue. It returns an error only if
// further rounds would fail in the same way.
func (p *prober) settle(ctx context.Context) (bool, error) {
	if p.box.name != "" && (p.box.spoilt || p.o.Mailbox == "" && time.Since(p.box.made) > p.o.Abandoned/4) {
		if err := p.retire(); err != nil {
			p.fault(err)
			return false, nil
		}
	}
	for _, c := range p.live() {
		if p.box.name != "" {
			break
		}
		if err := p.make(c); err != nil {
			if !p.settled && lasting(err) {
				return false, err
			}
			p.lose(err, c)
		}
	}
	if p.box.name == "" {
		return false, nil
	}
	for _, c := range p.live() {
		if c.box == p.box.name {
			continue
		}
		if err := p.selectBox(ctx, c); err != nil {
			if ctx.Err() != nil {
				return false, nil
			}
			p.lose(err, c)
			p.box.spoilt = true // it may have been deleted
		}
	}
	return true, nil
}

// make deletes mailboxes left by dead probes, and creates one.
func (p *prober) make(c *conn) error {
	now := time.Now()
	name := p.o.Mailbox
	if name == "" {
		if err := c.clear(now.Add(-p.o.Abandoned)); err != nil {
			return err
		}
		name = newBoxName(now)
	}
	if err := c.create(name); err != nil {
		return err
	}
	p.box, p.settled = probeBox{name: name, made: now}, true
	return nil
}

// clear deletes mailboxes that probes created before the given time.
func (c *conn) clear(before time.Time) error {
	names, err := c.list(boxPrefix + "*")
	if err != nil {
		return err
	}
	for _, name := range names {
		if made, ok := boxMade(name); ok && made.Before(before) {
			if err := c.delete(name); err != nil && !refused(err) { // another probe may have deleted it first
				return err
			}
		}
	}
	return nil
}

// selectBox selects the probe's mailbox. It tries again for some time, because a node may not know
// a new mailbox yet.
func (p *prober) selectBox(ctx context.Context, c *conn) error {
	end := time.Now().Add(p.o.Wait)
	for {
		err := c.selectBox(p.box.name)
		if !refused(err) || time.Now().After(end) {
			return err
		}
		if pause.Sleep(ctx, 50*time.Millisecond) != nil {
			return context.Cause(ctx)
		}
	}
}

// retire deletes the mailbox on the first node that can delete it.
func (p *prober) retire() error {
	err := errors.New("no node is connected")
	for _, c := range p.live() {
		if c.box == "" {
			continue
		}
		// Some servers do not delete a selected mailbox.
		if e := c.unselect(); e != nil && !refused(e) {
			p.lose(e, c)
		}
	}
	for _, c := range p.live() {
		err = c.delete(p.box.name)
		switch {
		case err == nil, refused(err) && lasting(err) && p.box.spoilt: // it may be deleted already
			p.box = probeBox{}
			return nil
		case !refused(err):
			p.lose(err, c)
		}
	}
	return fmt.Errorf("the mailbox %s of %s cannot be deleted: %w", p.box.name, p.o.User, err)
}

// leave deletes the mailbox, if there is one. If the open connections cannot delete it, leave
// connects again.
func (p *prober) leave(ctx context.Context) error {
	if p.box.name == "" || p.retire() == nil {
		return nil
	}
	var errs []error
	for _, n := range p.o.Nodes {
		c, err := dial(ctx, &p.o, n)
		if err == nil {
			err = c.delete(p.box.name)
			c.logout()
		}
		if err == nil {
			p.box = probeBox{}
			return nil
		}
		errs = append(errs, err)
	}
	return fmt.Errorf("the mailbox %s of %s is left behind: %w", p.box.name, p.o.User, errors.Join(errs...))
}
