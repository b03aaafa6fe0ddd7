package migration

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/transfer/imapimport"
	"github.com/starling-mail/starling/mailbox"
)

// A view is a mailbox such as \All or \Flagged, which claims to show only messages of other mailboxes. A
// copy of it would double this mail. But a server can give these attributes to any mailbox.

// leaveOutViews removes the views from both inventories whose messages are all in other mailboxes.
func (r *run) leaveOutViews(ctx context.Context, source, target *inventory) error {
	wasCopied := func(view imapimport.Mailbox) bool { // the copier decides what it copies
		isCopy := func(b imapimport.Mailbox) bool { return isNamesake(view, b) && !b.View && len(b.Messages) > 0 }
		return !r.plan.Target.IsLocal() && slices.ContainsFunc(target.boxes, isCopy)
	}
	if err := r.source.leaveOutViews(ctx, source, wasCopied); err != nil {
		return fmt.Errorf("the account at the source cannot be read: %w", err)
	}
	r.result.LeftOut = source.views
	hasOriginal := func(view imapimport.Mailbox) bool {
		return slices.ContainsFunc(source.boxes, func(b imapimport.Mailbox) bool { return isNamesake(view, b) })
	}
	if err := r.target.leaveOutViews(ctx, target, hasOriginal); err != nil {
		return fmt.Errorf("the account at the target cannot be read: %w", err)
	}
	return nil
}

func isNamesake(a, b imapimport.Mailbox) bool { return a.LocalName == b.LocalName || a.Path == b.Path }

// leaveOutViews moves views from v.boxes to v.views, except those for which stays is true.
func (a *account) leaveOutViews(ctx context.Context, v *inventory, stays func(imapimport.Mailbox) bool) error {
	var views []imapimport.Mailbox
	for _, b := range v.boxes {
		isChild := func(other imapimport.Mailbox) bool {
			return b.Delimiter != "" && strings.HasPrefix(other.Name, b.Name+b.Delimiter)
		}
		mayBeView := b.View && len(b.Messages) > 0 && b.LocalName != mailbox.Inbox // the user may want an empty one
		if mayBeView && !stays(b) && !slices.ContainsFunc(v.boxes, isChild) {
			views = append(views, b)
		}
	}
	// The largest one comes last, since it may have the only other copy of a message.
	slices.SortStableFunc(views, func(a, b imapimport.Mailbox) int { return len(a.Messages) - len(b.Messages) })
	for _, view := range views {
		others := slices.DeleteFunc(slices.Clone(v.boxes), func(b imapimport.Mailbox) bool { return b.Name == view.Name })
		redundant, err := a.isRedundant(ctx, view, others)
		if err != nil {
			return err
		}
		if redundant {
			v.boxes = others
			v.views = append(v.views, view.Name)
		}
	}
	return nil
}

// isRedundant reports whether all messages of a view are in other mailboxes.
func (a *account) isRedundant(ctx context.Context, view imapimport.Mailbox, others []imapimport.Mailbox) (bool, error) {
	if len(view.Messages) < view.Exists {
		return false, nil
	}
	missing, err := a.notAmong(ctx, refsOf(view), refsOf(others...))
	if err != nil || len(missing) == 0 {
		return err == nil, err
	}
	// Mail may have come or gone between two mailboxes of the inventory. One such message must not cause
	// a copy of the whole view.
	later, err := a.remote.InventorySince(ctx, a.last)
	if err != nil {
		return false, err
	}
	stillThere := map[messageRef]bool{}
	var elsewhere []messageRef
	for _, b := range later {
		if slices.ContainsFunc(others, func(other imapimport.Mailbox) bool { return other.Name == b.Name }) {
			elsewhere = append(elsewhere, refsOf(b)...)
			continue
		}
		for _, m := range refsOf(b) {
			stillThere[m] = true
		}
	}
	missing = slices.DeleteFunc(missing, func(m messageRef) bool { return !stillThere[m] })
	missing, err = a.notAmong(ctx, missing, elsewhere)
	return err == nil && len(missing) == 0, err
}

// notAmong returns the messages in list for which others has none with the same size, date and header.
func (a *account) notAmong(ctx context.Context, list, others []messageRef) (missing []messageRef, err error) {
	twins := map[fingerprint][]messageRef{}
	for _, m := range others {
		twins[m.fingerprint] = append(twins[m.fingerprint], m)
	}
	relevant := map[fingerprint]bool{}
	for _, m := range list {
		relevant[m.fingerprint] = true
	}
	var candidates []messageRef
	for f := range relevant {
		candidates = append(candidates, twins[f]...)
	}
	if err := a.readHeaders(ctx, slices.Concat(list, candidates)); err != nil {
		return nil, err
	}
	type content struct {
		fingerprint
		header digest
	}
	present := map[content]bool{}
	for _, m := range candidates {
		if header, wasRead := a.headers[m]; wasRead {
			present[content{m.fingerprint, header}] = true
		}
	}
	for _, m := range list {
		if !present[content{m.fingerprint, a.headers[m]}] {
			missing = append(missing, m)
		}
	}
	return missing, nil
}

// readHeaders adds messages to a.headers. Each header is read once, so that the pause needs only new ones.
func (a *account) readHeaders(ctx context.Context, list []messageRef) error {
	unread := slices.DeleteFunc(list, func(m messageRef) bool { return a.headers[m] != digest{} })
	headers, err := a.digests(ctx, unread, onlyHeader)
	if err != nil {
		return err
	}
	if a.headers == nil {
		a.headers = headers
	}
	maps.Copy(a.headers, headers)
	return nil
}
