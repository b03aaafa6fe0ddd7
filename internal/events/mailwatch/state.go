package mailwatch

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/events/newmail"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/upstream"
	"github.com/starling-mail/starling/mailbox"
)

// A state is the stored form of a watch, so the names of its fields are permanent. Nodes of earlier
// versions drop the fields that they do not know.
type state struct {
	Account   string    `json:"account_id,omitempty"`
	Started   bool      `json:"started,omitempty"` // the last reported poll has succeeded
	Error     string    `json:"error,omitempty"`
	Since     time.Time `json:"since,omitzero"` // the last change of Started or Error
	LastMail  time.Time `json:"last_mail,omitzero"`
	LastReset time.Time `json:"last_reset,omitzero"`

	Positions map[string]*position `json:"mailboxes"`
	Patterns  map[string]*pattern  `json:"patterns,omitempty"`

	// Recent has the fingerprints of the last arrivals, the newest at the end. Originals tells where
	// they have arrived, if several mailboxes are watched.
	Recent    []fingerprint            `json:"recent,omitempty"`
	Originals map[fingerprint]location `json:"originals,omitempty"`
}

// A position divides the reported messages of a mailbox from the new ones.
type position struct {
	IDs         mailboxIDs `json:"ids,omitempty"`
	UIDValidity uint32     `json:"uidvalidity,omitempty"` // 0 until a poll has succeeded
	Next        imap.UID   `json:"next_uid,omitempty"`
	At          time.Time  `json:"at"` // all mail before this time is reported or old

	// While one of these two is set, old and new messages are mixed from Next up to BacklogEnd. The
	// new ones were received after At, or are unread.
	ByDate     bool     `json:"by_date,omitempty"`
	ByUnseen   bool     `json:"by_unseen,omitempty"`
	BacklogEnd imap.UID `json:"backlog_end,omitempty"`
	// Created means that the mailbox did not exist at an earlier poll. It ends with the backlog.
	Created bool `json:"created,omitempty"`

	LastUID  imap.UID `json:"last_uid,omitempty"`  // of the last reported message
	LastDate int64    `json:"last_date,omitempty"` // its INTERNALDATE, which reveals a restore

	Begun time.Time `json:"begun,omitzero"` // earlier mail is old
	// Unlisted tells since when the leader's list lacks the mailbox, or the server's list lacks a
	// mailbox that has matched a pattern.
	Unlisted time.Time `json:"unlisted,omitzero"`
}

func (p *position) hasBacklog() bool { return p.ByDate || p.ByUnseen }

// A pattern is the state of a pattern of mailboxes.
type pattern struct {
	Begun    time.Time `json:"begun"`             // earlier mail is old
	Expanded time.Time `json:"expanded,omitzero"` // all matches at this time have a position
	Unlisted time.Time `json:"unlisted,omitzero"` // since when the leader's list lacks the pattern
}

// mailboxIDs are the latest IDs of a mailbox, the newest first. A reset changes the ID, and events
// with an earlier one may still be queued. The stored form is one text with spaces.
type mailboxIDs []string

const maxMailboxIDs = 9

func (ids mailboxIDs) MarshalText() ([]byte, error) { return []byte(strings.Join(ids, " ")), nil }

func (ids *mailboxIDs) UnmarshalText(text []byte) error {
	*ids = strings.Fields(string(text))
	return nil
}

func (ids mailboxIDs) has(id mailbox.ID) bool { return slices.Contains(ids, id.String()) }

func (ids mailboxIDs) isCurrent(id mailbox.ID) bool { return len(ids) > 0 && ids[0] == id.String() }

func (ids mailboxIDs) withCurrent(id mailbox.ID) mailboxIDs {
	if ids.isCurrent(id) {
		return ids
	}
	kept := ids[:min(len(ids), maxMailboxIDs-1)]
	return append(mailboxIDs{id.String()}, kept...)
}

var errDamagedState = errors.New("the stored state of the watch is damaged")

// decodeState reads a stored state, which is empty before the first poll.
func decodeState(stored []byte) (*state, error) {
	s := &state{}
	if len(stored) > 0 {
		err := json.Unmarshal(stored, s)
		if err != nil || !s.wellFormed() {
			return nil, errors.Join(errDamagedState, err)
		}
	}
	if s.Positions == nil {
		s.Positions = map[string]*position{}
	}
	if s.Patterns == nil {
		s.Patterns = map[string]*pattern{}
	}
	return s, nil
}

// wellFormed reports whether the JSON had the member "mailboxes", and no null position or pattern.
func (s *state) wellFormed() bool {
	for _, p := range s.Positions {
		if p == nil {
			return false
		}
	}
	for _, p := range s.Patterns {
		if p == nil {
			return false
		}
	}
	return s.Positions != nil
}

func (s *state) encode() []byte {
	stored, _ := json.Marshal(s) // fails only for years that this machine's clock does not show
	return stored
}

// A Journal keeps the states of watches, and passes their reports on.
type Journal interface {
	// Load returns the state of a user's watch. It is empty if there is none.
	Load(ctx context.Context, user string) ([]byte, error)
	// Save passes the reports on and replaces the state old by next. It never replaces the state
	// without the reports. If the state is no longer old, it does nothing and returns ErrConflict.
	Save(ctx context.Context, user string, old, next []byte, reports []newmail.Report) error
}

// ErrConflict means that another node has saved a poll of the account meanwhile.
var ErrConflict = errors.New("the state of the watch has changed")

// Kind is the kind of the entries with the states of watches. Their keys are the names of the users.
const Kind = "watch"

// A Feed is the Journal of a node. It keeps states as entries of the local store, and queues the
// reports in that store's feed, in the same transaction.
type Feed struct{ Entries mailstore.Entries }

// Load implements Journal.
func (f Feed) Load(ctx context.Context, user string) ([]byte, error) {
	list, err := f.Entries.EntriesOf(ctx, Kind, upstream.NameID(user))
	if err != nil || len(list) == 0 {
		return nil, err
	}
	return list[0].Value, nil
}

// Save implements Journal.
func (f Feed) Save(ctx context.Context, user string, old, next []byte, reports []newmail.Report) error {
	events := make([]mailbox.Event, len(reports))
	for i, r := range reports {
		events[i] = r.Encode()
	}
	return f.Entries.ChangeEntry(ctx, Kind, upstream.NameID(user), user, func(stored []byte) ([]byte, []mailbox.Event, error) {
		if !bytes.Equal(stored, old) {
			return nil, nil, ErrConflict
		}
		return next, events, nil
	})
}
