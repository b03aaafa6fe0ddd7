// Package errorlog logs the commands that a server refuses, and keeps the latest ones of each user
// for administrators.
//
// The history is not stored: a proxy may have no store, and the log has the past. Arguments of
// commands are never kept. The name of an unknown command is kept only where it cannot be a
// password, which a client that is out of step sends as a command. Names from before a login have a
// table of their own, so that strangers cannot displace real users.
package errorlog

import (
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/rs/zerolog"
	"golang.org/x/time/rate"

	"github.com/starling-mail/starling/internal/base/lru"
	"github.com/starling-mail/starling/internal/telemetry/loglimit"
)

// A Refusal is a refused command. The caller removes secrets from its texts.
type Refusal struct {
	Protocol string
	User     string // normalised; empty if it is not known
	Session  string // empty before the login
	Address  netip.Addr
	Command  string // without arguments
	Mailbox  string // the selected one
	Status   string // such as NO, BAD or 550
	Code     string // the response code, without arguments
	Text     string // as the client has got it
	Cause    string // the error that the client has not got
	// Routine marks answers that working clients get all the time, such as TRYCREATE.
	Routine bool
}

// UnknownCommand replaces the name of a command that may be a secret.
const UnknownCommand = "(unknown)"

// An Entry is the latest of several refusals with the same command and answer.
type Entry struct {
	Refusal
	Count int
	Last  time.Time
}

// These limits keep a History below 20 MB.
const (
	maxText        = 400  // bytes of a text or cause
	maxName        = 128  // bytes of any other string
	entriesPerUser = 20   // different refusals; the latest ones stay
	maxEntries     = 5000 // of clients with a login, and as many of others
)

// lineBurst is the number of different refusals that are logged at once. Then one follows every
// loglimit.Every, for each user.
const lineBurst = 20

// A History logs refusals and keeps the latest ones. Any number of goroutines may use it.
type History struct {
	log   zerolog.Logger
	lines loglimit.Lines
	// Clients without a login share one limit for log lines, and so do all routine answers.
	anonymousLines, routineLines *rate.Limiter

	mu sync.Mutex
	// Anybody can send any name before the login. Such names must not displace real users.
	users, unverified lru.Map[string, userHistory]
}

type userHistory struct {
	entries []Entry // the oldest first
	lines   *rate.Limiter
}

// New returns an empty History.
func New(log zerolog.Logger) *History {
	return &History{log: log, anonymousLines: newLimiter(), routineLines: newLimiter()}
}

func newLimiter() *rate.Limiter { return rate.NewLimiter(rate.Every(loglimit.Every), lineBurst) }

// Add logs a refusal, and keeps it if it has a user.
func (h *History) Add(r Refusal) {
	r.clean()
	userLines := h.keep(r)
	switch {
	case r.Session == "":
		h.write(r, h.anonymousLines, "anonymous")
	case r.Routine:
		h.write(r, h.routineLines, "routine")
	default:
		h.write(r, userLines, "user "+r.User)
	}
}

// Keep keeps a refusal that the caller logs itself.
func (h *History) Keep(r Refusal) {
	r.clean()
	h.keep(r)
}

// Of returns the entries of a user, in any order.
func (h *History) Of(user string) (list []Entry) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, table := range []*lru.Map[string, userHistory]{&h.users, &h.unverified} {
		if u := table.Get(user); u != nil {
			list = append(list, u.entries...)
		}
	}
	return list
}

// keep stores a refusal, and returns the limit for the log lines of its user.
func (h *History) keep(r Refusal) *rate.Limiter {
	if r.User == "" {
		return h.anonymousLines
	}
	table := &h.users
	if r.Session == "" {
		table = &h.unverified
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	u := table.Get(r.User)
	if u == nil {
		u = &userHistory{lines: newLimiter()}
	}
	u.add(r)
	*table.At(r.User, int64(len(u.entries))) = *u
	for table.Size() > maxEntries {
		table.RemoveOldest()
	}
	return u.lines
}

// add merges r with an equal entry. Otherwise, at the limit, a routine entry or the oldest one goes.
func (u *userHistory) add(r Refusal) {
	count := 1
	key := r.key()
	replaced := slices.IndexFunc(u.entries, func(e Entry) bool { return e.Command == r.Command && e.key() == key })
	if replaced >= 0 {
		count += u.entries[replaced].Count
	} else if len(u.entries) == entriesPerUser {
		replaced = max(0, slices.IndexFunc(u.entries, func(e Entry) bool { return e.Routine }))
	}
	if replaced >= 0 {
		u.entries = slices.Delete(u.entries, replaced, replaced+1)
	}
	u.entries = append(u.entries, Entry{Refusal: r, Count: count, Last: time.Now()})
}

// key is equal for repetitions of a refusal. Only the letters of the text count, because servers
// put times, sums of timings and IDs there.
func (r *Refusal) key() string {
	text := strings.Map(func(c rune) rune {
		if !unicode.IsLetter(c) {
			return -1
		}
		return c
	}, r.Text)
	return strings.Join([]string{r.Protocol, r.Command, r.Status, r.Code, text}, "\x00")
}

// write logs r unless it is a repetition. While the limit is used up, all refusals of its group
// count as repetitions of one.
func (h *History) write(r Refusal, limit *rate.Limiter, group string) {
	cause := group
	withinLimit := limit.Tokens() >= 1
	if withinLimit {
		sender := r.User
		if r.Session == "" {
			sender = r.Address.String()
		}
		cause = sender + "\x00" + r.key()
	}
	due, before := h.lines.Due(cause)
	if !due {
		return
	}
	limit.Allow()

	line := h.log.Info().Str("protocol", r.Protocol).Stringer("remote", r.Address)
	for _, field := range [][2]string{
		{"user", r.User}, {"session", r.Session}, {"command", r.Command}, {"mailbox", r.Mailbox},
		{"status", r.Status}, {"code", r.Code}, {"text", r.Text}, {"error", r.Cause},
	} {
		if field[1] != "" {
			line = line.Str(field[0], field[1])
		}
	}
	if before > 0 {
		line = line.Int("and_before", before)
	}
	line.Msg("command refused")
}

// clean limits the strings that come from clients and servers.
func (r *Refusal) clean() {
	for _, name := range []*string{&r.Command, &r.Mailbox, &r.Status, &r.Code} {
		*name = printable(*name, maxName)
	}
	if r.Session == "" {
		r.User = printable(r.User, maxName)
	}
	r.Text = printable(r.Text, maxText)
	r.Cause = printable(r.Cause, maxText)
}

// printable returns a copy of the first bytes of text, without control characters.
func printable(text string, limit int) string {
	text = strings.ToValidUTF8(text[:min(len(text), limit)], "")
	return strings.Clone(strings.Map(func(c rune) rune {
		if unicode.IsPrint(c) {
			return c
		}
		return '?'
	}, text))
}
