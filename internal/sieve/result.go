package sieve

import "time"

// A Result has the actions of a run. The implicit keep is among the Copies. If there are no
// copies, no redirects and no rejection, the mail is discarded.
type Result struct {
	Copies []Copy
	// Redirects are addresses without names or angle brackets, each only once.
	Redirects []Redirect
	// Rejection is the text of reject or ereject. It excludes copies, redirects and vacation.
	Rejection *string
	Vacation  *Vacation
	// Notifications have at most four recipients together with the Redirects.
	Notifications []Notification
	// Seen has the keys of duplicate, to be recorded after the delivery has succeeded.
	Seen []Seen
	// Dropped is the origin of the Rejection, or of the discard that leaves no copy and no redirect.
	Dropped Origin
}

// A Redirect sends the mail on.
type Redirect struct {
	To     string
	Origin Origin
}

// Addresses returns the recipients of redirects.
func Addresses(redirects []Redirect) []string {
	addresses := make([]string, len(redirects))
	for i, r := range redirects {
		addresses[i] = r.To
	}
	return addresses
}

// AddRedirect adds a redirect, unless the Result has one to that address.
func (result *Result) AddRedirect(r Redirect) {
	if !containsAddress(Addresses(result.Redirects), r.To) {
		result.Redirects = append(result.Redirects, r)
	}
}

// A Copy is to be stored in a mailbox.
type Copy struct {
	// Mailbox is "" for keep. It may contain text from the mail, and need not be a valid name.
	Mailbox string
	// Written is the mailbox as the script has it, before its variables are replaced.
	Written string
	// Use is a special-use attribute. A mailbox that has it takes precedence (RFC 8579 §4).
	Use    string
	Flags  []string
	Create bool
	Origin Origin
}

// A Vacation is a request for a reply. The caller decides whether the sender is due one
// (RFC 5230 §4.5). All texts may contain text from the mail.
type Vacation struct {
	// Seen identifies the reply and its recipient, and has the period between two replies.
	Seen
	Subject   string // "" if the script has none
	From      string // "" if the script has none
	Text      string
	Addresses []string
	MIME      bool // Text is a MIME entity with its header
	Origin    Origin
}

// A Notification is a request for a mail about the filtered mail (RFC 5435, RFC 5436). The caller
// decides whether it is sent. All texts may contain text from the mail.
type Notification struct {
	// To and Cc are addresses without names or angle brackets. Together they have at least one,
	// and no address is in two notifications of a Result.
	To, Cc []string
	From   string // the argument of :from; "" if the script has none
	// Subject is the argument of :message, or else the URI's subject. If it is "", the subject
	// of the filtered mail is meant (RFC 5436 §2.7).
	Subject    string
	Body       string // the URI's body; may be ""
	Importance int    // 1 is high, 2 normal, 3 low
	Origin     Origin
}

// A Seen is a key to remember for a time.
type Seen struct {
	Key string // 32 hexadecimal digits
	For time.Duration
}
