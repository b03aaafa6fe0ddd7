package imapserver

import (
	"slices"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/mailbox"
)

const metadataEvents = imapwire.MailboxMetadataChange | imapwire.ServerMetadataChange

// A metadataEntry is the name of a METADATA entry that the client may know. Values are not stored:
// the client is told only which entries have changed (RFC 5465 §5.6, §5.7).
type metadataEntry struct {
	box  mailbox.ID // zero: an entry of the server
	name string
	due  bool // the client must be told that the entry has changed
}

// entries returns the METADATA entries of the server and of the given mailboxes.
func (rp reporter) entries(names []listed) ([]metadataEntry, error) {
	accounts := []mailbox.AccountID{rp.user.Account}
	given := map[mailbox.ID]bool{{}: true} // the server has no mailbox ID
	for i := range names {
		if n := &names[i]; !n.ID.IsZero() && annotates(rp.access.rightsOn(&n.Info)) {
			given[n.ID] = true
			if !slices.Contains(accounts, n.Account) {
				accounts = append(accounts, n.Account)
			}
		}
	}
	var list []metadataEntry
	for _, account := range accounts {
		all, err := rp.access.annotations(account)
		if err != nil {
			return nil, err
		}
		for _, a := range all {
			if given[a.Mailbox] {
				list = append(list, metadataEntry{box: a.Mailbox, name: a.Name})
			}
		}
	}
	for i := range names {
		if len(names[i].SpecialUse) > 0 {
			list = append(list, metadataEntry{box: names[i].ID, name: mailbox.UseAnnotation})
		}
	}
	return list, nil
}

// entriesChanged records changed entries of one mailbox, or of the server. The caller holds mu.
func (f *follower) entriesChanged(e *mailbox.Event) bool {
	if f.wanted&metadataEvents == 0 || !e.User.IsZero() && e.User != f.account {
		return false
	}
	for _, name := range e.AnnotationNames() {
		f.entryChanged(metadataEntry{box: e.Mailbox, name: name})
	}
	return true
}

func (f *follower) entryChanged(e metadataEntry) {
	i := slices.IndexFunc(f.entries, func(known metadataEntry) bool { return known.box == e.box && known.name == e.name })
	if i < 0 {
		i = len(f.entries)
		f.entries = append(f.entries, e)
	}
	f.entries[i].due = true
}

// compareEntries reports all entries after events were lost: any of them may have changed. The
// entries that the client knew before are included, because they may have been removed.
func (rp reporter) compareEntries(f *follower, names []listed) error {
	f.mu.Lock()
	unsure := f.unsure
	f.unsure = false
	f.mu.Unlock()
	if !unsure {
		return nil
	}
	now, err := rp.entries(names)
	f.mu.Lock()
	defer f.mu.Unlock()
	if err != nil {
		f.unsure = true
		return err
	}
	for i := range f.entries {
		f.entries[i].due = true
	}
	for _, e := range now {
		f.entryChanged(e)
	}
	return nil
}

// writeEntries writes a METADATA response for each mailbox with changed entries.
func (rp reporter) writeEntries(f *follower) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i := range f.entries {
		if !f.entries[i].due {
			continue
		}
		box := f.entries[i].box
		var changed []string
		for j := range f.entries[i:] {
			if e := &f.entries[i+j]; e.due && e.box == box {
				e.due, changed = false, append(changed, e.name)
			}
		}
		if box.IsZero() && f.wanted&imapwire.ServerMetadataChange != 0 {
			rp.enc.MetadataChanged("", changed)
		} else if k := f.find(box); !box.IsZero() && k != nil && k.events&imapwire.MailboxMetadataChange != 0 {
			rp.enc.MetadataChanged(k.name, changed)
		}
	}
	f.entries = slices.DeleteFunc(f.entries, func(e metadataEntry) bool { return !e.box.IsZero() && f.find(e.box) == nil })
}
