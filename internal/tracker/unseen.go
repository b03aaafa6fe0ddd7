package tracker

import (
	"context"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/msn"
)

// unseen is the first message without \Seen, as far as the Changes determine it.
type unseen struct {
	uid        imap.UID // 0 if all messages are seen. With lowerBound, no message before uid is unseen
	lowerBound bool
}

// flagged updates f after flags have changed.
func (f *unseen) flagged(changes []mailbox.FlagChange, x *msn.Index) {
	for _, c := range changes {
		if c.User.IsZero() && c.Flags.System&mailbox.Seen != 0 && c.UIDs.Contains(f.uid) {
			f.lowerBound = true
		}
	}
	for _, c := range changes {
		if !c.User.IsZero() || c.Flags.System&mailbox.Seen != 0 {
			continue
		}
		for _, r := range c.UIDs {
			for uid := range x.Range(r.Start, r.Stop) {
				// uid can be equal to f.uid: then the same Change has set and removed \Seen.
				if f.uid == 0 || uid <= f.uid {
					*f = unseen{uid: uid}
				}
				break
			}
		}
	}
}

// expunged updates f after a message was expunged.
func (f *unseen) expunged(uid imap.UID) {
	if uid == f.uid {
		f.lowerBound = true
	}
}

// counted is called with the number of unseen messages in the mailbox.
func (f *unseen) counted(n uint32) {
	if n == 0 {
		*f = unseen{}
	}
}

// maxSearch is the largest number of messages that are searched for the first unseen one. If the
// search finds none, SELECT does not report it, which is allowed.
const maxSearch = 2048

// findUnseen tries to find the first message without \Seen if it is not known exactly.
func (t *tracker) findUnseen(ctx context.Context) {
	t.mu.Lock()
	from := t.unseen.uid
	if !t.unseen.lowerBound {
		t.mu.Unlock()
		return
	}
	n := t.index.Rank(from - 1)
	last, ok := t.index.UID(n + maxSearch)
	if !ok {
		last = t.index.Max()
	}
	uids := t.index.AppendRuns(nil, from, last)
	m := t.modseq
	t.mu.Unlock()

	rows, err := t.rows(ctx, uids, nil)
	if err != nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.modseq != m || !t.unseen.lowerBound || t.unseen.uid != from {
		return
	}
	for _, r := range rows {
		if r.Flags.System&mailbox.Seen == 0 {
			t.unseen = unseen{uid: r.UID}
			return
		}
		t.unseen.uid = r.UID + 1
	}
}
