package memory

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/feedcodec"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/mailbox"
)

// A group is a durable group.
type group struct {
	name    string
	handled uint64 // number of events before its cursor
	rebuild bool
	paused  bool
	fence   int64
	holder  string // empty: the lease was released
	until   time.Time
}

// A dead is a dead letter. event is encoded, so that each reader gets a copy.
type dead struct {
	mailstore.DeadLetter
	event []byte
}

// lost reports whether the feed has trimmed events that the group has not handled.
func (w *World) lost(g *group) bool { return g.handled < w.floor }

// holds reports whether a group still needs the event with this number.
func (w *World) holds(n uint64) bool {
	return slices.ContainsFunc(w.groups, func(g *group) bool { return !w.lost(g) && g.handled <= n })
}

func (w *World) group(op, name string) (*group, error) {
	i, ok := w.findGroup(name)
	if !ok {
		return nil, refuse(mailbox.NonExistent, op, "no such group")
	}
	return w.groups[i], nil
}

// findGroup returns the place of a group in w.groups, which is sorted by name.
func (w *World) findGroup(name string) (int, bool) {
	return slices.BinarySearchFunc(w.groups, name, func(g *group, name string) int { return strings.Compare(g.name, name) })
}

// GroupSources implements mailstore.Events.
func (s *Store) GroupSources() []mailstore.GroupSource { return []mailstore.GroupSource{{Groups: s}} }

// LeaseGroup implements mailstore.Groups.
func (s *Store) LeaseGroup(ctx context.Context, name, holder string, ttl time.Duration) (l *mailstore.Lease, err error) {
	const op = "LeaseGroup"
	if err := semantics.CheckGroup(op, name); err != nil {
		return nil, err
	}
	err = s.write(ctx, op, func(t *tx) error {
		i, ok := t.w.findGroup(name)
		if !ok {
			t.w.groups = slices.Insert(t.w.groups, i, &group{name: name, handled: t.w.end(), rebuild: true})
		}
		g := t.w.groups[i]
		if g.paused || g.holder != holder && g.holder != "" && t.now.Before(g.until) {
			return nil
		}
		if g.holder != holder {
			t.w.fence = semantics.Fence(t.w.fence, t.now)
			g.holder, g.fence = holder, t.w.fence
		}
		g.until = t.now.Add(ttl)
		l = &mailstore.Lease{
			Group:     name,
			Holder:    holder,
			Fence:     g.fence,
			Cursor:    t.w.cursor(g.handled),
			Rebuild:   g.rebuild || t.w.lost(g),
			Redeliver: slices.ContainsFunc(t.w.dead, func(d *dead) bool { return d.Group == name && d.Due }),
		}
		return nil
	})
	return result(l, err)
}

// AdvanceGroup implements mailstore.Groups.
func (s *Store) AdvanceGroup(ctx context.Context, l *mailstore.Lease, p mailstore.Progress) error {
	return s.write(ctx, "AdvanceGroup", func(t *tx) error {
		i, ok := t.w.findGroup(l.Group)
		if !ok || t.w.groups[i].fence != l.Fence || t.w.groups[i].holder != l.Holder {
			return refuse(mailbox.InUse, t.op, "the lease has ended")
		}
		g, handled := t.w.groups[i], t.w.groups[i].handled
		if p.Cursor != "" {
			handled, ok = t.w.parseCursor(p.Cursor)
			if !ok {
				return refuse(mailbox.NonExistent, t.op, "the cursor is of another feed")
			}
		}
		have := int64(0)
		for _, d := range t.w.dead {
			if d.Group == l.Group && !slices.Contains(p.Resolved, d.ID) {
				have++
			}
		}
		if err := semantics.CheckDead(t.op, have, p.Dead); err != nil {
			return err
		}
		g.rebuild = (g.rebuild || t.w.lost(g)) && !p.Rebuilt
		g.handled = handled
		t.w.removeDead(func(d *dead) bool { return d.Group == l.Group && slices.Contains(p.Resolved, d.ID) })
		for _, d := range p.Dead {
			t.w.keepDead(l.Group, d)
		}
		return nil
	})
}

// keepDead stores a new dead letter, or another failure of a known dead letter.
func (w *World) keepDead(group string, d mailstore.DeadLetter) {
	d.Error = semantics.DeadError(d.Error)
	if d.ID == 0 {
		w.lastDead++
		d.ID, d.Group, d.Due = w.lastDead, group, false
		w.dead = append(w.dead, &dead{d, feedcodec.Encode(d.Event)})
		return
	}
	for _, known := range w.dead {
		if known.Group == group && known.ID == d.ID {
			known.At = d.At
			known.Attempts = d.Attempts
			known.Error = d.Error
			known.Due = false
		}
	}
}

// removeDead removes all matching dead letters and returns their number.
func (w *World) removeDead(is func(*dead) bool) int {
	n := len(w.dead)
	w.dead = slices.DeleteFunc(w.dead, is)
	return n - len(w.dead)
}

// ReleaseGroup implements mailstore.Groups.
func (s *Store) ReleaseGroup(ctx context.Context, l *mailstore.Lease) error {
	return s.write(ctx, "ReleaseGroup", func(t *tx) error {
		if i, ok := t.w.findGroup(l.Group); ok && t.w.groups[i].fence == l.Fence {
			t.w.groups[i].holder = ""
		}
		return nil
	})
}

// GroupList implements mailstore.Groups.
func (s *Store) GroupList(ctx context.Context) (list []mailstore.Group, err error) {
	err = s.read(ctx, "GroupList", func(w *World) error {
		for _, g := range w.groups {
			out := mailstore.Group{Name: g.name, Paused: g.paused, Rebuild: g.rebuild || w.lost(g)}
			if g.holder != "" && time.Now().Before(g.until) {
				out.Holder, out.Until = g.holder, g.until
			}
			if from := max(g.handled, w.floor); from < w.end() {
				out.Behind, out.Since = int64(w.end()-from), w.feed[from-w.floor].at
			}
			for _, d := range w.dead {
				if d.Group == g.name {
					out.Dead++
				}
			}
			list = append(list, out)
		}
		return nil
	})
	return result(list, err)
}

// ChangeGroup implements mailstore.Groups.
func (s *Store) ChangeGroup(ctx context.Context, name string, c mailstore.GroupChange) error {
	return s.write(ctx, "ChangeGroup", func(t *tx) error {
		g, err := t.w.group(t.op, name)
		if err != nil {
			return err
		}
		if c.Paused != nil {
			g.paused = *c.Paused
		}
		if c.Rebuild != nil {
			g.rebuild = *c.Rebuild
			if !g.rebuild {
				g.handled = max(g.handled, t.w.floor)
			}
		}
		return nil
	})
}

// RemoveGroup implements mailstore.Groups.
func (s *Store) RemoveGroup(ctx context.Context, name string) error {
	return s.write(ctx, "RemoveGroup", func(t *tx) error {
		i, ok := t.w.findGroup(name)
		if !ok {
			return refuse(mailbox.NonExistent, t.op, "no such group")
		}
		t.w.groups = slices.Delete(t.w.groups, i, i+1)
		t.w.removeDead(func(d *dead) bool { return d.Group == name })
		return nil
	})
}

// DeadLetters implements mailstore.Groups.
func (s *Store) DeadLetters(ctx context.Context, group string, after int64, limit int) (list []mailstore.DeadLetter, err error) {
	const op = "DeadLetters"
	err = s.read(ctx, op, func(w *World) error {
		for _, d := range w.dead {
			if len(list) == limit {
				break
			}
			if d.ID <= after || group != "" && d.Group != group {
				continue
			}
			out := d.DeadLetter
			if out.Event, err = feedcodec.Decode(d.event); err != nil {
				return &mailbox.Error{Kind: mailbox.Corrupt, Op: op, Err: err}
			}
			out.Event.Seq, out.Event.At = d.Event.Seq, d.Event.At
			list = append(list, out)
		}
		return nil
	})
	return result(list, err)
}

// RedeliverDead implements mailstore.Groups.
func (s *Store) RedeliverDead(ctx context.Context, group string, id int64) (n int, err error) {
	err = s.write(ctx, "RedeliverDead", func(t *tx) error {
		for _, d := range t.w.dead {
			if d.chosen(group, id) {
				d.Due = true
				n++
			}
		}
		return nil
	})
	return result(n, err)
}

// RemoveDead implements mailstore.Groups.
func (s *Store) RemoveDead(ctx context.Context, group string, id int64) (n int, err error) {
	err = s.write(ctx, "RemoveDead", func(t *tx) error {
		n = t.w.removeDead(func(d *dead) bool { return d.chosen(group, id) })
		return nil
	})
	return result(n, err)
}

// chosen reports whether RedeliverDead and RemoveDead, called with these arguments, apply to d.
func (d *dead) chosen(group string, id int64) bool {
	return (group == "" || d.Group == group) && (id == 0 || d.ID == id)
}
