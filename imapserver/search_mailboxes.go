package imapserver

import (
	"context"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// searchMailboxes is ESEARCH (RFC 7377). Each mailbox with matches gets its own response.
func (cmd searchCommands) searchMailboxes() error {
	if cmd.account.onBackend() {
		return errUnknown // a backend does the searching
	}
	args, err := cmd.dec.ESearch()
	if err != nil {
		return err
	}
	selectedOnly := !slices.ContainsFunc(args.Sources, func(s imapwire.SearchSource) bool { return s.Filter != imapwire.NotifySelected })
	switch {
	case selectedOnly && cmd.session == nil:
		return bad("no mailbox is selected")
	case !selectedOnly && args.Return.ReturnSave:
		return bad("SAVE is possible only for the selected mailbox") // RFC 7377 §2.2
	case args.Partial != nil || args.Fuzzy:
		return bad("ESEARCH has neither PARTIAL nor FUZZY: search each mailbox by SEARCH")
	}
	cmd.current.byUID = true // the results are always UIDs
	if args.ModSeq {
		cmd.client.useCondStore()
	}
	boxes, err := cmd.searched(args.Sources, selectedOnly)
	if err != nil {
		return err
	}
	s := cmd.searcher.newSearch() // its deadline is for all mailboxes together
	for i := range boxes {
		box := &boxes[i]
		if args.ModSeq && hidesModSeqs(box) {
			continue
		}
		var result found
		if cmd.session != nil && cmd.session.box == box.ID {
			// Only the session knows which messages the client has been told of.
			result, err = cmd.findFor(s, &args.Search)
			if err != nil {
				return cmd.unsave(&args.Search, err)
			}
			if args.Return.ReturnSave {
				cmd.session.saved = result.toSave(&args.Return)
			}
		} else {
			cmd.client.logOpened(box)
			result, err = cmd.searcher.findUnselected(box, args.Key, s.deadline)
			if err != nil {
				return err
			}
		}
		if len(result.uids) == 0 || args.Return == (imap.SearchOptions{ReturnSave: true}) {
			continue
		}
		data := cmd.searchData(&args.Search, &result)
		o := args.Return
		if !args.Extended {
			o = imap.SearchOptions{ReturnAll: true}
		}
		cmd.enc.ESearchIn(cmd.current.tag, box.Name, box.UIDValidity, &o, &data)
		if err := cmd.client.flushFull(); err != nil {
			return err
		}
	}
	if args.Update {
		cmd.enc.NoUpdate(cmd.current.tag, "ESEARCH reports no changes: use SEARCH or UID SEARCH")
	}
	return nil
}

// searched returns the mailboxes to search, sorted by name. Mailboxes that do not exist or that the
// user may not read are left out (RFC 7377 §2.2).
func (cmd searchCommands) searched(sources []imapwire.SearchSource, selectedOnly bool) (boxes []mailstore.Info, err error) {
	if s := cmd.session; selectedOnly { // others may have renamed it, so it cannot be found by its name
		return []mailstore.Info{{ID: s.box, Name: s.name, UIDValidity: s.view.UIDValidity(), NoModSeqs: s.noModSeqs}}, nil
	}
	names, err := cmd.client.names(true)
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
		chosen := func(s imapwire.SearchSource) bool { return cmd.chooses(&s, n) }
		if !n.ID.IsZero() && slices.ContainsFunc(sources, chosen) && cmd.access.rightsOn(&n.Info).Has(mailbox.RightRead) {
			boxes = append(boxes, n.Info)
		}
	}
	return boxes, nil
}

// chooses reports whether a source of ESEARCH has the mailbox.
func (cmd searchCommands) chooses(s *imapwire.SearchSource, box *listed) bool {
	switch s.Filter {
	case imapwire.NotifySelected:
		return cmd.session != nil && cmd.session.box == box.ID
	case imapwire.NotifyInboxes, imapwire.NotifyPersonal: // mail can be delivered to any mailbox
		return !cmd.access.foreign(&box.Info)
	case imapwire.NotifySubscribed:
		return box.Subscribed
	}
	return slices.ContainsFunc(s.Mailboxes, func(name string) bool {
		below, ok := strings.CutPrefix(box.Name, name+mailbox.Delimiter)
		return box.Name == name || ok && s.Filter == imapwire.NotifySubtree && !(s.OneLevel && strings.Contains(below, mailbox.Delimiter))
	})
}

// findUnselected searches a mailbox that is not selected. A zero deadline is none.
func (sr *searcher) findUnselected(box *mailstore.Info, keys imapwire.SearchAnd, deadline time.Time) (result found, err error) {
	end, err := sr.takeKeyMemory(keys, deadline)
	if err != nil {
		return found{}, err
	}
	defer end()
	q, err := Finder{Store: sr.store, Index: sr.index, Guest: sr.client.visitor(sr.access.foreign(box))}.query(keys)
	if err != nil {
		return found{}, err
	}
	err = whileConnected(sr.client, func(ctx context.Context) (err error) {
		result, err = q.find(ctx, box, deadline)
		return err
	})
	if err != nil || len(result.uids) == 0 {
		return found{}, err
	}
	err = sr.access.reader(box).Permit(sr.client.ctx(), math.MaxUint32)
	if err == errNoMailbox {
		return found{}, nil
	}
	if err != nil {
		return found{}, err
	}
	return result, nil
}
