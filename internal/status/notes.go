package status

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/base/lazy"
)

// This file has the notes about single clients.

const (
	// noteWindow is how long a client's fault is shown, and maxNotes limits each kind of them.
	noteWindow = 5 * time.Minute
	maxNotes   = 5
)

// clientNoteTopics has the kinds of notes that any client can cause, with their words in a digest.
var clientNoteTopics = map[Kind]string{
	LoginsRefused:      "refused logins",
	LoginsDeferred:     "temporary login failures",
	LoginsSlow:         "slow logins",
	BadCommands:        "invalid commands",
	ClientStalled:      "stalled connections",
	UnlistedProxy:      "unexpected PROXY headers",
	UnknownClientsFail: "scanners",
	RecipientRefused:   "refused recipients",
}

func (p Problem) isAboutClient() bool { return p.Severity == Note && clientNoteTopics[p.Kind] != "" }

// ClientNotes returns the notes about single clients. A healthy site always has some.
func (s Summary) ClientNotes() []Problem {
	return slices.DeleteFunc(slices.Clone(s.Notes), func(p Problem) bool { return !p.isAboutClient() })
}

// NodeNotes returns the notes that are not among ClientNotes.
func (s Summary) NodeNotes() []Problem {
	return slices.DeleteFunc(slices.Clone(s.Notes), Problem.isAboutClient)
}

// ClientDigest sums up ClientNotes in one line without a full stop. It is empty if there are none.
func (s Summary) ClientDigest() string {
	notes := s.ClientNotes()
	if len(notes) == 0 {
		return ""
	}
	var topics []string
	for _, p := range notes {
		topics = append(topics, clientNoteTopics[p.Kind])
	}
	return display.Count(len(notes), "note") + " about individual clients: " + strings.Join(slices.Compact(topics), ", ")
}

// checkClients adds notes for the latest faults of clients. Those with a login come first, since
// anybody can cause the others.
func (c *checker) checkClients() {
	faults := slices.Clone(c.Faults)
	slices.SortFunc(faults, func(a, b ClientFault) int {
		switch {
		case a.User != "" && b.User == "":
			return -1
		case a.User == "" && b.User != "":
			return 1
		}
		return b.Last.Compare(a.Last)
	})
	outage := slices.ContainsFunc(c.problems, func(p Problem) bool { return p.Severity == Critical })
	notes := make(map[Kind]int)
	for _, f := range faults {
		if f.Kind == LoginsDeferred && (outage || c.Time.Sub(f.Last) > deferralWindow) {
			continue // the outage explains it, or has ended
		}
		if c.Time.Sub(f.Last) > noteWindow {
			continue
		}
		note := clientNote(f)
		i := slices.IndexFunc(c.problems, note.hasSameClient)
		switch {
		case i >= 0: // a further connection of the same device
			c.problems[i].addCount(note.Count)
		case notes[f.Kind] < maxNotes:
			notes[f.Kind]++
			c.add(note)
		}
	}
}

// checkRecipients adds notes for the first of the refused recipients.
func (c *checker) checkRecipients() {
	for _, r := range c.Refused[:min(len(c.Refused), maxNotes)] {
		p := newProblem(RecipientRefused, r.Name, "Mail for %s is refused.", r.Name)
		if r.NeverWorked {
			p.Text = "Mail for " + r.Name + " is refused. Deliveries to this address have never worked."
		}
		p.Remedy = fillRemedy(p.Remedy, r.Name, "")
		c.add(p.because(r.Err.Error()).affecting(r.Name))
	}
}

// namesClient reports whether p is a note whose subject is one client.
func (p Problem) namesClient() bool { return p.isAboutClient() && p.Kind != UnknownClientsFail }

// hasSameClient reports whether two problems are notes of one kind about one client.
func (p Problem) hasSameClient(other Problem) bool {
	return p.namesClient() && p.Kind == other.Kind && p.Subject == other.Subject
}

// addCount adds further faults of the client to a note. Other problems have no count, and keep their text.
func (p *Problem) addCount(n int) {
	if n > 0 {
		p.Count += n
		p.Text = clientText(p.Kind, p.Subject, p.Count)
	}
}

func clientNote(f ClientFault) Problem {
	subject := strings.TrimSpace(f.User + " " + f.Address)
	p := newProblem(f.Kind, subject, "%s", clientText(f.Kind, subject, f.Count)).because(f.Detail)
	p.Count = f.Count
	if f.User != "" {
		p = p.affecting(f.User)
	}
	p.Remedy = fillRemedy(cmp.Or(f.Remedy, p.Remedy), f.User, f.Address)
	return p
}

// clientText returns the text of a note, whose subject is "USER ADDRESS" or "ADDRESS".
func clientText(kind Kind, subject string, times int) string {
	client := "A client at " + subject
	if user, address, hasUser := strings.CutLast(subject, " "); hasUser {
		client = "A client of " + user + " at " + address
	}
	switch kind {
	case ClientStalled:
		return client + " does not read its responses."
	case LoginsDeferred:
		return client + " could not log in, because of a temporary failure."
	case LoginsSlow:
		return client + " has had " + display.Count(times, "slow login") + "."
	case BadCommands:
		return client + " has sent " + display.Count(times, "bad command") + "."
	}
	return client + " has had " + display.Count(times, "refused login") + "."
}

// safeWord matches names that operators can paste into a shell. Anyone can choose those of refused
// logins.
var safeWord = lazy.Regexp(`^\w[\w.@+-]*$`)

// fillRemedy replaces the placeholders USER and ADDRESS, as far as their values are known.
func fillRemedy(remedy, user, address string) string {
	if address != "" {
		remedy = strings.ReplaceAll(remedy, "ADDRESS", address)
	}
	if safeWord().MatchString(user) {
		remedy = strings.ReplaceAll(remedy, "USER", user)
	}
	return remedy
}
