package mailwatch

import "time"

// A Summary is the state of a watch, for administrators.
type Summary struct {
	User      string              `json:"user"`
	Error     string              `json:"error,omitempty"` // empty while the watch works
	Since     time.Time           `json:"since,omitzero"`  // when it began to work or to fail
	LastMail  time.Time           `json:"last_mail,omitzero"`
	LastReset time.Time           `json:"last_reset,omitzero"` // when a mailbox last got another UIDVALIDITY
	Mailboxes map[string]Progress `json:"mailboxes"`
}

// Progress tells how far a mailbox is reported.
type Progress struct {
	UIDValidity uint32 `json:"uidvalidity"`
	Next        uint32 `json:"next_uid"`
}

// Summarize decodes the value of a user's entry of the kind Kind. The result active is false if the
// watch has ended for all its mailboxes and patterns.
func Summarize(user string, stored []byte) (summary Summary, active bool, err error) {
	s, err := decodeState(stored)
	if err != nil {
		return Summary{}, false, err
	}
	summary = Summary{
		User:      user,
		Error:     s.Error,
		Since:     s.Since,
		LastMail:  s.LastMail,
		LastReset: s.LastReset,
		Mailboxes: make(map[string]Progress),
	}
	if s.Since.IsZero() {
		summary.Error = "no poll has succeeded yet"
	}
	for name, p := range s.Positions {
		if p.Unlisted.IsZero() {
			summary.Mailboxes[name] = Progress{UIDValidity: p.UIDValidity, Next: uint32(p.Next)}
			active = true
		}
	}
	for _, p := range s.Patterns {
		active = active || p.Unlisted.IsZero()
	}
	return summary, active, nil
}
