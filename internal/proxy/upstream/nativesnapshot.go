package upstream

import (
	"cmp"
	"context"
	"errors"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// errCount means that SEARCH and SELECT found different numbers of messages. This happens, for
// example, if one of several machines of a server is behind.
var errCount = errors.New("SEARCH and SELECT differ in the number of messages")

var errTooLarge = &mailbox.Error{Kind: mailbox.Limit, Op: "read mailbox", Text: "mailbox is too large"}

// snapshot implements changeSource.
func (n *nativeSource) snapshot(ctx context.Context, client *clientSelect) (*mailstore.Snapshot, error) {
	var uids imap.UIDSet
	s, err := n.readForTracker(ctx, "read mailbox", client, func(c *imapclient.Conn) (s *imapclient.Select, err error) {
		s, uids, err = n.list(ctx, c, client)
		if err == nil && uidset.Count(uids) > n.box.maxMessages() {
			return nil, errTooLarge
		}
		return s, err
	})
	if err != nil {
		return nil, err
	}
	return &mailstore.Snapshot{
		ID:          n.box.ID,
		Account:     n.box.Account,
		Name:        toLocalName(n.box.name, n.box.session.delimiter),
		UIDValidity: s.UIDValidity,
		ModSeq:      s.HighestModSeq,
		Counts:      counts(s, nil),
		Line:        n.box.Line,
		UIDs:        uids,
		Keywords:    keywords(s.Flags),
		FirstUnseen: nth(uids, s.FirstUnseen),
		// The server can report changes since any mod-sequence. If it has forgotten the
		// expunges since then, it lists more vanished UIDs than necessary (RFC 7162 §3.2.5.1).
		Floor: 1,
	}, nil
}

// list returns the answer to a SELECT, and the messages that the mailbox had then.
func (n *nativeSource) list(ctx context.Context, c *imapclient.Conn, client *clientSelect) (*imapclient.Select, imap.UIDSet, error) {
	o := client.take(n.box)
	if o == nil || o.all == nil {
		o = &opening{client: client, all: listOfUIDs()}
		if err := n.open(ctx, c, o); err != nil {
			return nil, nil, err
		}
	}
	if uids, whole := o.messages(); whole {
		return &o.sel, uids, n.check(&o.sel)
	}
	return n.listChanging(ctx, c, client)
}

// listTriesWhileChanging bounds how often a mailbox is listed that changes during each attempt.
const listTriesWhileChanging = 5

// listChanging is list after SELECT and SEARCH have differed. STATUS shows whether the mailbox has
// changed in between, or the server counts wrongly.
//
// If the mailbox changes during every attempt, the result may lack messages that were expunged since
// SELECT, and the next Change reports these expunges again. But a SEARCH that lacks an existing message
// is never used, since no Change would add that message.
func (n *nativeSource) listChanging(ctx context.Context, c *imapclient.Conn, client *clientSelect) (*imapclient.Select, imap.UIDSet, error) {
	for try := 1; ; try++ {
		o := &opening{client: client, all: listOfUIDs()}
		status := &imapclient.Status{Mailbox: n.box.name, Items: imapclient.StatusMessages | imapclient.StatusUIDNext}
		err := n.open(ctx, c, o, status)
		if err := cmp.Or(err, o.all.Err); err != nil {
			return nil, nil, err
		}
		s := &o.sel
		uids, whole := o.messages()
		changed := status.Data.Messages != s.Exists || status.Data.UIDNext != s.UIDNext
		switch {
		case whole:
			return s, uids, nil
		case o.all.Truncated:
			return nil, nil, errTooLarge
		case try < listTriesWhileChanging:
		case !changed:
			uids, err = recount(ctx, c, s, o.all.UIDs)
			return s, uids, err
		case status.Err != nil, uidset.Count(uids) > s.Exists, uidset.Count(o.all.UIDs) < status.Data.Messages:
			return nil, nil, errCount
		default:
			return s, uids, nil
		}
	}
}

// nth returns the message with this sequence number, or 0 if there is none.
func nth(uids imap.UIDSet, number uint32) imap.UID {
	if number == 0 {
		return 0
	}
	for _, r := range uids {
		size := uint32(r.Stop-r.Start) + 1
		if number <= size {
			return r.Start + imap.UID(number-1)
		}
		number -= size
	}
	return 0
}

// below returns the UIDs of a set that are lower than uidNext, or all if uidNext is 0.
func below(set imap.UIDSet, uidNext imap.UID) imap.UIDSet {
	if uidNext == 0 {
		return set
	}
	return uidset.Intersect(set, imap.UIDSet{{Start: 1, Stop: uidNext - 1}})
}

// keywords returns the flags that are not system flags.
func keywords(flags []imap.Flag) (list []string) {
	for _, f := range flags {
		if len(f) > 0 && f[0] != '\\' {
			list = append(list, string(f))
		}
	}
	return list
}
