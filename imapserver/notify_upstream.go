package imapserver

import (
	"maps"
	"slices"
	"time"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/mailstore"
)

// The Changes of a backend on the bus are incomplete, and may be those of another credential. So a
// follower asks the store to watch the account, and reads the counts of each mailbox that it reports.

// maxReported is the number of reported mailboxes above which one listing of all is cheaper.
const maxReported = 4

// pollUpstream lets f list the mailboxes from time to time, if they are on a backend.
func (rp reporter) pollUpstream(f *follower) {
	if !rp.account.onBackend() {
		return
	}
	f.pollInterval = max(rp.account.backend.PollInterval(), time.Second)
	f.poll = time.AfterFunc(f.pollInterval, f.lost)
}

// watchUpstream lets the store report the mailboxes that f follows, if they are on a backend.
func (rp reporter) watchUpstream(f *follower) error {
	if !rp.account.onBackend() || f.wanted&(imapwire.MessageNew|imapwire.MailboxName) == 0 {
		return nil
	}
	f.mu.Lock()
	f.onUpstream = true
	f.mu.Unlock()
	var interest mailstore.Interest
	for _, g := range f.groups {
		interest.Names = append(interest.Names, g.Mailboxes...)
		interest.All = interest.All || g.Filter != imapwire.NotifyMailboxes
	}
	stop, err := rp.account.backend.WatchAccount(rp.client.ctx(), interest, f.noteReport)
	f.stopWatching = stop
	return err
}

// noteReport records that a mailbox may have changed, or any mailbox if name is empty.
func (f *follower) noteReport(name string) {
	f.mu.Lock()
	if name == "" || len(f.reported) == maxReported {
		f.stale = true
	} else {
		if f.reported == nil {
			f.reported = map[string]bool{}
		}
		f.reported[name] = true
	}
	f.mu.Unlock()
	f.wake()
}

// takeReported returns the reported mailboxes, or none if the whole list must be read anyway.
func (f *follower) takeReported() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	reported := f.reported
	f.reported = nil
	if f.stale {
		return nil
	}
	return slices.Collect(maps.Keys(reported))
}

// readReported updates the counts of the reported mailboxes. If one of them has appeared, vanished
// or been replaced, the list of mailboxes must be read again.
func (rp reporter) readReported(f *follower) {
	for _, name := range f.takeReported() {
		i := slices.IndexFunc(f.boxes, func(k followed) bool { return k.name == name })
		if i < 0 {
			if f.names() || f.requested(name, false) != 0 {
				f.expire()
			}
			continue
		}
		info, err := rp.store.Lookup(rp.client.ctx(), f.account, name)
		if err != nil || !f.updateCounts(i, &info) {
			f.expire()
			return
		}
	}
}

// updateCounts takes over the counts of the i-th mailbox, and reports whether info is that mailbox.
func (f *follower) updateCounts(i int, info *mailstore.Info) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	k := &f.boxes[i]
	if k.id != info.ID {
		return false
	}
	k.update(statusItemsOf(info))
	return true
}
