// Package callout decides whether an LMTP server refuses all recipients
// (docs/internals/design/status.md#the-callout).
//
// A refusal of RCPT does not show whether the recipient or the server is broken. So the node offers
// the server other recipients, without sending a message. Exim calls this a callout.
//
// The pure function step schedules callouts and draws the conclusions. A [Tracker] gives it the time and
// the events, and a [Store] replicates its verdicts. All other packages only read a [Status].
package callout

import "time"

// ThisNode stands for the server if the node itself has refused a recipient, or has stored the mail. Other
// servers are named by their LMTP address.
const ThisNode = ""

// MinRefused recipients show an outage if a site has no further ones.
const MinRefused = 2

// A Result is the result of a callout. It is zero if no recipient could be offered.
type Result struct {
	Accepted bool
	Refused  []string // empty if a recipient was accepted
	// Missing is the part of Refused whose mail is in this server's storage, so that it should know them.
	Missing []string
	Err     error // the last refusal
}

// IsOutage reports whether the server has refused everybody.
func (r Result) IsOutage() bool { return len(r.Refused) >= MinRefused }

// A Verdict says that a server refuses all recipients, so that its refusals are deferred. All nodes share
// it, since an MTA offers deferred mail to the next node at once. It is sent and stored as JSON.
type Verdict struct {
	Recipients []string `json:"recipients"` // Result.Missing
	Reply      string   `json:"reply"`
}

// A Record is the last decision of any node about a server. It is zero if there is none.
type Record struct {
	Verdict   *Verdict  // nil after its end
	Dismissed bool      // an administrator has ended it
	At        time.Time // by the clock of the node that has decided
}

// A Store replicates verdicts, and keeps them through restarts. No method waits for the network or the
// disk, and Refusal shows a change at once.
type Store interface {
	Refusal(server string) Record
	BeginRefusal(server string, v Verdict)
	EndRefusal(server string)
}

// A Status has the conclusions about one server.
type Status struct {
	// Deferring means that there is a Verdict.
	Deferring bool
	// Outage has the recipients and the reply of the Verdict, or of a recent callout of this node that has
	// shown an outage. Otherwise it is zero.
	Outage Result
	// Avoid means that a pool prefers its other servers. It pauses during an outage, because a callout needs
	// recipients who are routed to the server.
	Avoid bool
	// NoneAccepted means that the last callout has found no recipient whom the server accepts.
	NoneAccepted bool
	// Passed is the time of the last successful callout, or of the end of a Verdict.
	Passed time.Time
}

// A Failure is a callout in which a server has refused recipients, and accepted none.
type Failure struct {
	Result
	At time.Time
}
