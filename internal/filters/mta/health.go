package mta

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// failureLife is how long a Failure counts if no further mail shows the MTA's state.
	failureLife = time.Hour
	maxUsers    = 100
	// hangsAfter is the wait from which the MTA counts as Unreachable, although it may still reply.
	hangsAfter = 10 * time.Second
)

var errHangs = errors.New("no reply within " + hangsAfter.String())

// A Fault is a class of failures with one remedy.
type Fault int

// The faults.
const (
	Unconfigured Fault = iota + 1 // there is no Address
	Unreachable                   // the MTA does not reply
	Untrusted                     // it does not relay for this node
	Refusing                      // it refuses or defers for another reason
)

// A Failure is the latest error that the MTA or its settings have caused.
type Failure struct {
	Fault Fault
	Err   *Error
	At    time.Time
	Users []string // some of those whose mail has failed since the MTA last worked
	Count int      // of the errors since then

	domain string // of the recipient to whom the MTA has refused to relay
}

// IsIsolated reports whether the content of a few mails may be the whole cause, as with redirected spam.
func (f Failure) IsIsolated() bool {
	const repeated = 3
	return f.Fault == Refusing && f.Err.Step == stepText && f.Err.Permanent() && f.Count < repeated
}

// Failure returns the reason why the MTA seems not to work, if there is one.
func (c *Client) Failure() (_ Failure, isFailing bool) {
	h := &c.health
	h.mu.Lock()
	defer h.mu.Unlock()
	failure := h.current()
	failure.Users = slices.Clone(failure.Users)
	for w := range h.waits {
		if time.Since(w.began) >= hangsAfter {
			failure.Fault = Unreachable
			failure.Err = &Error{Step: "a mail is waiting", Err: errHangs}
			failure.Users = append(failure.Users, w.user)
		}
	}
	return failure, failure.Fault != 0
}

type health struct {
	mu    sync.Mutex
	last  Failure
	waits map[*wait]bool
}

// A wait is a step of a Transaction that is running.
type wait struct {
	began time.Time
	user  string
}

// await records that a user's mail waits for the MTA until the call of ended.
func (h *health) await(user string) (ended func()) {
	w := &wait{time.Now(), user}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.waits == nil {
		h.waits = make(map[*wait]bool)
	}
	h.waits[w] = true
	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		delete(h.waits, w)
	}
}

// current returns the last Failure unless it has expired. The caller holds mu.
func (h *health) current() Failure {
	if time.Since(h.last.At) > failureLife {
		return Failure{}
	}
	return h.last
}

// failed records an error. to is the recipient of RCPT.
func (h *health) failed(err *Error, to, user string) {
	fault := faultOf(err)
	if fault == 0 {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	earlier := h.current()
	users := earlier.Users
	if len(users) < maxUsers && !slices.Contains(users, user) {
		users = append(users, user)
	}
	h.last = Failure{Fault: fault, Err: err, At: time.Now(), Users: users, Count: earlier.Count + 1}
	if fault == Untrusted {
		h.last.domain = domainOf(to)
	}
}

// succeeded records that the MTA has taken a mail. It takes mail for its own domains from anybody, so
// only the refused domain shows that it relays again.
func (h *health) succeeded(to []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	isRefusedDomain := func(address string) bool { return domainOf(address) == h.last.domain }
	if h.last.domain == "" || slices.ContainsFunc(to, isRefusedDomain) {
		h.last = Failure{}
	}
}

func domainOf(address string) string {
	_, domain, _ := strings.CutLast(address, "@")
	return strings.ToLower(domain)
}

// faultOf returns 0 for an error that concerns only one address, which any user or stranger can cause.
func faultOf(err *Error) Fault {
	const needsAuthentication = 530 // RFC 4954 §6, RFC 3207 §4
	text := strings.ToLower(err.Text)
	subject := subjectOf(text)
	switch {
	case errors.Is(err, ErrNotConfigured):
		return Unconfigured
	case err.Code == 0:
		return Unreachable
	case subject == "1" || subject == "2": // of the address or the mailbox (RFC 3463 §3.2, §3.3)
		return 0
	case err.Code == needsAuthentication, strings.Contains(text, "relay"), strings.Contains(text, "client host rejected"):
		return Untrusted
	case err.Step == stepRcpt && subject == "" && err.Code != closing:
		return 0
	}
	return Refusing
}

// subjectOf returns the second number of the enhanced status code in a reply's text, or "".
func subjectOf(text string) string {
	code, _, _ := strings.Cut(text, " ")
	numbers := strings.Split(code, ".")
	if len(numbers) != 3 || numbers[0] != "4" && numbers[0] != "5" {
		return ""
	}
	return numbers[1]
}
