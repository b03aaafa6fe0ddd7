package mailwatch

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/starling-mail/starling/internal/proxy/upstream"
)

// expandPatterns sets p.watched, and gives each mailbox that matches a pattern a position.
func (p *poll) expandPatterns(ctx context.Context, server *upstream.Peeker) error {
	if !slices.ContainsFunc(p.names, isPattern) {
		p.watched = p.names
		return nil
	}
	now := time.Now().UTC()
	listed, err := server.List(ctx)
	if err != nil {
		return err
	}
	var watched []string
	p.unmatched = nil
	for _, text := range p.names {
		if !isPattern(text) {
			watched = append(watched, text)
			continue
		}
		names := expand(text, listed)
		if len(names) == 0 {
			p.unmatched = append(p.unmatched, unmatchedPattern{text, suggest(text, listed)})
		}
		for _, name := range names {
			p.addPosition(name, p.state.Patterns[text].initialPosition())
			watched = append(watched, name)
		}
	}
	p.watched = canonical(watched)
	p.expandedAt = now
	p.retireVanished(now)
	return nil
}

// initialPosition returns the position of a mailbox that matches for the first time.
func (p *pattern) initialPosition() position {
	if p.Expanded.IsZero() {
		return position{At: p.Begun, Begun: p.Begun}
	}
	return position{At: p.Expanded, Begun: p.Begun, Created: true}
}

// retireVanished marks the positions of matches that the server no longer lists, and removes them
// after the grace. Until then the mailbox may return, or appear under another name.
func (p *poll) retireVanished(now time.Time) {
	for name, pos := range p.state.Positions {
		if slices.Contains(p.watched, name) || !selects(p.names, name) {
			continue
		}
		pos.Unlisted = cmp.Or(pos.Unlisted, now)
		if now.Sub(pos.Unlisted) > grace {
			delete(p.state.Positions, name)
			delete(p.account.suspects, name)
		}
	}
}

// followRenames gives new mailboxes the positions that they had under earlier names, so that their
// old messages are not reported again.
func (p *poll) followRenames(boxes []upstream.PeekedStatus) {
	// Most servers keep the UIDVALIDITY in a rename.
	for _, box := range boxes {
		p.inherit(box, func(old *position) bool { return old.UIDValidity == box.UIDValidity })
	}
	// Courier keeps only the UIDs, so any mailbox with mail that has just vanished is a candidate.
	for _, box := range boxes {
		p.inherit(box, func(old *position) bool { return old.Unlisted.Equal(p.expandedAt) && old.Next > 1 })
	}
}

// inherit gives a new mailbox the position of a vanished one that fits.
func (p *poll) inherit(box upstream.PeekedStatus, fits func(old *position) bool) {
	pos := p.state.Positions[box.Name]
	if box.Err != nil || pos.UIDValidity != 0 || !pos.Created {
		return
	}
	for _, name := range slices.Sorted(maps.Keys(p.state.Positions)) {
		old := p.state.Positions[name]
		vanished := !old.Unlisted.IsZero() && selects(p.names, name)
		if !vanished || old.Next > box.Counts.UIDNext || !fits(old) {
			continue
		}
		*pos = *old
		pos.Unlisted = time.Time{}
		if pos.LastUID != 0 {
			// The scan compares the date at LastUID, and takes a difference as a reset.
			pos.UIDValidity = box.UIDValidity
		}
		delete(p.state.Positions, name)
		return
	}
}

// noteExpansion records when the patterns were expanded. It is called only for a state that is
// saved anyway: this time alone is not worth a write.
func (p *poll) noteExpansion() {
	if p.expandedAt.IsZero() {
		return
	}
	for _, text := range p.names {
		if isPattern(text) {
			p.state.Patterns[text].Expanded = p.expandedAt
		}
	}
}
