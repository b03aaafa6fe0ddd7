package opensearch

import (
	"context"
	"net/http"
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/events/durable"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// GroupName is the name of the durable group that feeds the engine. The built-in index has a group
// with another name. So an operator who changes from one index to the other gets a complete new
// index.
const GroupName = "opensearch"

// batch is the number of new messages that are indexed together. Until a batch is complete, each
// search reads its messages.
const batch = 64

// Group returns the durable group that calls the Index.
func (x *Index) Group() durable.Group {
	return durable.Group{Name: GroupName, Handle: x.handle, Rebuild: x.catchUp}
}

// handle brings the index of one mailbox up to date after some events.
func (x *Index) handle(ctx context.Context, d durable.Delivery) error {
	if !x.keeps(d.Source) {
		return nil
	}
	box := d.Events[0].Mailbox
	var expunged imap.UIDSet
	due, unknown := false, false
	for _, e := range d.Events {
		switch {
		case e.Kind == mailbox.EventDeleted:
			return x.remove(ctx, box)
		case e.Kind == mailbox.EventChanged:
			expunged = append(expunged, e.Change.Expunged...)
			due = due || completes(e.Change.Added)
			unknown = unknown || e.Change.Truncated
		}
	}
	if unknown {
		return x.compareAndUpdate(ctx, box)
	}
	if len(expunged) > 0 {
		if err := x.forget(ctx, box, uidset.Merge(expunged)); err != nil {
			return err
		}
	}
	if due {
		return gone(x.update(box).run(ctx))
	}
	return nil
}

// keeps reports whether the store has the mailboxes of a source. Other sources are backends.
func (x *Index) keeps(source string) bool {
	return slices.ContainsFunc(x.o.Store.GroupSources(), func(s mailstore.GroupSource) bool { return s.Name == source })
}

// completes reports whether new messages complete a batch.
func completes(added imap.UIDSet) bool {
	return slices.ContainsFunc(added, func(r imap.UIDRange) bool { return (r.Start-1)/batch < r.Stop/batch })
}

// gone returns err, or nil if the mailbox does not exist any more.
func gone(err error) error {
	if mailbox.KindOf(err) == mailbox.NonExistent {
		return nil
	}
	return err
}

// forget deletes expunged messages.
func (x *Index) forget(ctx context.Context, box mailbox.ID, uids imap.UIDSet) error {
	s, err := x.state(ctx, box)
	if err != nil || !s.exists() {
		return err
	}
	b := &bulk{Index: x, box: box, build: s.Build}
	for _, r := range uids {
		for n := range uint32(r.Stop-r.Start) + 1 {
			if err := b.delete(ctx, r.Start+imap.UID(n)); err != nil {
				return err
			}
		}
	}
	return b.send(ctx)
}

// compare compares the index with the store. The result missing has the messages that the index
// lacks, although its state lists them as indexed. The result surplus has the expunged messages
// that are still in the index. compare does not see documents written since the last refresh.
func (x *Index) compare(ctx context.Context, box mailbox.ID) (missing, surplus imap.UIDSet, err error) {
	now, err := x.o.Store.Index(ctx, box)
	if err != nil || now.UIDNext <= 1 {
		return nil, nil, err
	}
	uids := imap.UIDSet{{Start: 1, Stop: now.UIDNext - 1}}
	indexed, rest, err := x.find(ctx, box, uids, object{"match_all": object{}})
	if err != nil {
		return nil, nil, err
	}
	live, err := x.o.Store.Snapshot(ctx, box) // after find: an indexed message that is not there any more was expunged
	if err != nil {
		return nil, nil, err
	}
	missing = uidset.Subtract(uidset.Subtract(uidset.Intersect(live.UIDs, uids), indexed), rest)
	return missing, uidset.Subtract(indexed, live.UIDs), nil
}

// compareAndUpdate updates the index of a mailbox after changes were missed.
func (x *Index) compareAndUpdate(ctx context.Context, box mailbox.ID) error {
	_, surplus, err := x.compare(ctx, box)
	if err == nil && len(surplus) > 0 {
		err = x.forget(ctx, box, surplus)
	}
	if err == nil {
		err = x.update(box).run(ctx)
	}
	return gone(err)
}

// catchUp brings the indexes of all mailboxes of a source up to date. It creates no index for a
// mailbox that has had less than a batch of messages. It deletes the documents of messages and
// mailboxes that no longer exist.
func (x *Index) catchUp(ctx context.Context, source string) error {
	if !x.keeps(source) {
		return nil
	}
	if err := x.prepare(ctx); err != nil {
		return err
	}
	if source == x.o.Store.GroupSources()[0].Name { // once for all sources
		if err := x.sweep(ctx); err != nil {
			return err
		}
	}
	var after mailbox.ID
	for {
		list, err := x.o.Store.Unindexed(ctx, source, after, 0, 1000) // all mailboxes
		if err != nil || len(list) == 0 {
			return err
		}
		for _, box := range list {
			err := x.catchUpBox(ctx, box)
			if mailbox.KindOf(err) == mailbox.Corrupt { // go on with the other mailboxes
				x.o.Log.Warn().Err(err).Stringer("mailbox", box).Msg("a mailbox cannot be indexed")
			} else if err != nil {
				return err
			}
		}
		after = list[len(list)-1]
	}
}

func (x *Index) catchUpBox(ctx context.Context, box mailbox.ID) error {
	now, err := x.o.Store.Index(ctx, box)
	if err != nil {
		return gone(err)
	}
	s, err := x.state(ctx, box)
	if err != nil || !s.exists() && now.UIDNext <= batch {
		return err
	}
	return x.compareAndUpdate(ctx, box)
}

// sweep deletes the indexes of mailboxes that the store does not have.
func (x *Index) sweep(ctx context.Context) error {
	if err := x.refresh(ctx); err != nil {
		return err
	}
	after := ""
	for {
		boxes, err := x.indexedMailboxes(ctx, after)
		if err != nil || len(boxes) == 0 {
			return err
		}
		for _, box := range boxes {
			_, err := x.o.Store.Index(ctx, box)
			if mailbox.KindOf(err) != mailbox.NonExistent {
				continue
			}
			if err := x.remove(ctx, box); err != nil {
				return err
			}
		}
		after = boxes[len(boxes)-1].String()
	}
}

// indexedMailboxes returns the next mailboxes that have a state in the engine, in the order of the
// texts of their IDs.
func (x *Index) indexedMailboxes(ctx context.Context, after string) ([]mailbox.ID, error) {
	body := object{
		"query":        object{"exists": object{"field": "done"}},
		"size":         1000,
		"sort":         []string{"mailbox"},
		"search_after": []string{after},
		"_source":      false,
	}
	var out struct {
		Hits struct{ Hits []struct{ Sort []string } }
	}
	path := "/" + x.name + "/_search?filter_path=hits.hits.sort"
	if err := x.client.do(ctx, writeTimeout, http.MethodPost, path, body, &out); err != nil {
		return nil, err
	}
	var boxes []mailbox.ID
	for _, h := range out.Hits.Hits {
		if len(h.Sort) != 1 {
			return nil, errIncomplete
		}
		box, err := mailbox.ParseID(h.Sort[0])
		if err != nil {
			return nil, err
		}
		boxes = append(boxes, box)
	}
	return boxes, nil
}
