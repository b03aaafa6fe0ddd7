package imapserver

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/imapserver/wire"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore"
)

// searchMailboxes is ESEARCH (RFC 7377). Each mailbox with matches gets its own response.
func (c *conn) searchMailboxes() error {
	if !c.account.searchesItself {
		return errUnknown // a backend does the searching
	}
	args, err := c.dec.ESearch()
	if err != nil {
		return err
	}
	selectedOnly := !slices.ContainsFunc(args.Sources, func(s wire.SearchSource) bool { return s.Filter != wire.NotifySelected })
	switch {
	case selectedOnly && c.session == nil:
		return bad("no mailbox is selected")
	case !selectedOnly && args.Return.ReturnSave:
		return bad("SAVE is possible only for the selected mailbox") // RFC 7377 §2.2
	case args.Partial != nil || args.Fuzzy:
		return bad("ESEARCH has neither PARTIAL nor FUZZY: search each mailbox by SEARCH")
	}
	c.byUID = true // the results are always UIDs
	if args.ModSeq {
		c.useCondStore()
	}
	boxes, err := c.searched(args.Sources, selectedOnly)
	if err != nil {
		return err
	}
	s := c.newSearch() // its deadline is for all mailboxes together
	for i := range boxes {
		box := &boxes[i]
		if args.ModSeq && hidesModSeqs(box) {
			continue
		}
		var result found
		if c.session != nil && c.session.box == box.ID { // only the session knows which messages the client has been told of
			result, err = c.findFor(s, &args.Search, nil)
			if err == nil && args.Return.ReturnSave {
				c.session.saved = result.toSave(&args.Return)
			}
		} else {
			result, err = c.findUnselected(box, args.Key, s.deadline)
		}
		if err != nil {
			return err
		}
		if len(result.uids) == 0 || args.Return == (imap.SearchOptions{ReturnSave: true}) {
			continue
		}
		data := c.searchData(&args.Search, &result)
		o := args.Return
		if !args.Extended {
			o = imap.SearchOptions{ReturnAll: true}
		}
		c.enc.ESearchIn(c.tag, box.Name, box.UIDValidity, &o, &data)
		if err := c.flushFull(); err != nil {
			return err
		}
	}
	if args.Update {
		c.enc.NoUpdate(c.tag, "ESEARCH reports no changes: use SEARCH or UID SEARCH")
	}
	return nil
}

// searched returns the mailboxes to search, sorted by name. Mailboxes that do not exist or that the
// user may not read are left out (RFC 7377 §2.2).
func (c *conn) searched(sources []wire.SearchSource, selectedOnly bool) (boxes []mailstore.Info, err error) {
	if s := c.session; selectedOnly { // others may have renamed it, so it cannot be found by its name
		return []mailstore.Info{{ID: s.box, Name: s.name, UIDValidity: s.view.UIDValidity(), NoModSeqs: s.noModSeqs}}, nil
	}
	names, err := c.names(true)
	if err != nil {
		return nil, err
	}
	for i := range sources {
		for j, name := range sources[i].Mailboxes {
			sources[i].Mailboxes[j] = mailbox.CanonicalName(name)
		}
	}
	for i := range names {
		n := &names[i]
		chosen := func(s wire.SearchSource) bool { return c.chooses(&s, n) }
		if !n.ID.IsZero() && slices.ContainsFunc(sources, chosen) && c.rightsOn(&n.Info).Has(mailbox.RightRead) {
			boxes = append(boxes, n.Info)
		}
	}
	return boxes, nil
}

// chooses reports whether a source of ESEARCH has the mailbox.
func (c *conn) chooses(s *wire.SearchSource, box *listed) bool {
	switch s.Filter {
	case wire.NotifySelected:
		return c.session != nil && c.session.box == box.ID
	case wire.NotifyInboxes, wire.NotifyPersonal: // mail can be delivered to any mailbox
		return !c.foreign(&box.Info)
	case wire.NotifySubscribed:
		return box.Subscribed
	}
	return slices.ContainsFunc(s.Mailboxes, func(name string) bool {
		below, ok := strings.CutPrefix(box.Name, name+mailbox.Delimiter)
		return box.Name == name || ok && s.Filter == wire.NotifySubtree && !(s.OneLevel && strings.Contains(below, mailbox.Delimiter))
	})
}

// findUnselected searches a mailbox that is not selected. A zero deadline is none.
func (c *conn) findUnselected(box *mailstore.Info, keys wire.SearchAnd, deadline time.Time) (result found, err error) {
	q, err := Finder{Store: c.srv.opts.Store, Index: c.srv.opts.Index, Guest: c.visitor(c.foreign(box))}.query(keys)
	if err != nil {
		return found{}, err
	}
	err = c.whileConnected(func(ctx context.Context) (err error) {
		result, err = q.find(ctx, box, deadline)
		return err
	})
	return result, err
}
