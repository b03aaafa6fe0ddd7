package imapserver

import (
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/mailbox"
)

// This file lets a follower read single names again. Reading the whole list after each CREATE or SUBSCRIBE
// would take a time that grows with the square of their number.

// maxStaleNames limits follower.staleNames. For more, one listing is faster.
const maxStaleNames = 64

// expireName handles an event that concerns only one name. The caller holds mu.
func (f *follower) expireName(e *mailbox.Event) {
	needsList := f.poll != nil || f.wanted&metadataEvents != 0 || e.Account != f.account || e.Name == ""
	if needsList || len(f.staleNames) >= maxStaleNames {
		f.stale = true
		return
	}
	f.staleNames = append(f.staleNames, e.Name)
}

// beginNames returns the sorted names that must be read, unless the whole list must. The caller then calls
// replaceNames or expire.
func (f *follower) beginNames() (scope []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.stale || len(f.staleNames) == 0 {
		return nil
	}
	for _, name := range f.staleNames {
		scope = append(scope, name)
		scope = append(scope, mailbox.Parents(name)...) // they may have gained or lost their only child
	}
	f.staleNames = nil
	f.reading = true
	slices.Sort(scope)
	return slices.Compact(scope)
}

// readStaleNames returns the LIST responses for the names that have changed. If that fails, it leaves them
// to a listing.
func (rp reporter) readStaleNames(f *follower) []imap.ListData {
	scope := f.beginNames()
	if len(scope) == 0 {
		return nil
	}
	isShared := func(name string) bool { return !f.personal(name) }
	if slices.ContainsFunc(scope, isShared) { // each of its parents would cost a listing
		f.expire()
		return nil
	}
	var present []listed
	for _, name := range scope {
		found, err := rp.client.namesFor(f.wanted&imapwire.MessageNew != 0, "", []string{name})
		if err != nil {
			f.expire()
			return nil
		}
		if i := slices.IndexFunc(found, func(n listed) bool { return n.Name == name }); i >= 0 {
			present = append(present, found[i])
		}
	}
	return f.replaceNames(scope, f.load(present, rp.access.readable), present)
}

// replaceNames is replace for the names in scope.
func (f *follower) replaceNames(scope []string, list []followed, present []listed) []imap.ListData {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.reading = false
	if slices.ContainsFunc(list, f.hasUnderOtherName) { // the event of its RENAME is still on its way
		f.stale = true
		return nil
	}
	var old []followed
	for _, name := range scope {
		if i, found := f.indexOf(name); found {
			old = append(old, f.boxes[i])
			f.boxes = slices.Delete(f.boxes, i, i+1)
		}
	}
	responses := f.compare(old, list, present)
	for _, k := range list {
		i, _ := f.indexOf(k.name)
		f.boxes = slices.Insert(f.boxes, i, k)
	}
	return responses
}

// hasUnderOtherName reports whether f knows a mailbox by another name. The caller holds mu.
func (f *follower) hasUnderOtherName(k followed) bool {
	known := f.find(k.id)
	return !k.id.IsZero() && known != nil && known.name != k.name
}
