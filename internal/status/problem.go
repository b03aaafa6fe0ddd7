package status

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/frontend/clientstage"
)

// manual is the page that has a section for each kind of problem.
const manual = "docs/troubleshooting.md"

const (
	// maxUsers limits the names in a Problem.
	maxUsers = 20
	// maxCause limits a cause, in characters. It can come from another server.
	maxCause = 300
)

// A Problem is something that an operator should know. Its texts are complete, so that a node can
// show kinds that only later versions know.
type Problem struct {
	Kind     Kind     `json:"kind"`
	Severity Severity `json:"severity"`
	// Subject is the server, node, file or group concerned. Except in notes about clients it names no
	// user, since it becomes the label of a metric.
	Subject string `json:"subject,omitempty"`
	Text    string `json:"text"`
	Cause   string `json:"cause,omitempty"` // the last error, often in the words of another server
	// Stages are those at which clients fail or wait because of the problem, such as "imap login".
	Stages []string `json:"stages,omitempty"`
	Impact string   `json:"impact"`
	// Isolated means that a single client, or unknown ones, can have caused the problem. It then raises
	// no alert.
	Isolated bool `json:"isolated,omitempty"`
	// UserCount is the number of users who are known to be affected, and Users has the first of
	// their names. Users who have not tried to connect are not known.
	// Beyond maxUsers, a user with clients on several nodes can count more than once.
	UserCount int       `json:"user_count"`
	Users     []string  `json:"users,omitempty"`
	Count     int       `json:"count,omitempty"` // of the faults, in a note about one client
	Remedy    string    `json:"remedy"`
	Docs      string    `json:"docs"`
	Nodes     []string  `json:"nodes,omitempty"` // that report the problem
	Since     time.Time `json:"since,omitzero"`  // when the first of them noticed it
	// JointText replaces a Text that names the node, if several nodes report the problem. It has the
	// placeholder NODES. A Summary leaves it out.
	JointText string `json:"joint_text,omitempty"`
	// Outnumbering marks refusals that are only a warning because this node has few users. A Summary leaves it out.
	Outnumbering bool `json:"outnumbering,omitempty"`

	protocols []string             // the only ones that the problem can disturb; nil: any
	upstream  string               // the only one whose users it can disturb; empty: any
	inferred  bool                 // from traffic, and not checked directly
	probed    bool                 // a probe has found it, and will find its end
	evidence  evidence             // of a backend's service
	symptom   *clientstage.Symptom // that it explains, or nil
}

func newProblem(kind Kind, subject, format string, values ...any) Problem {
	c := classOf(kind)
	return Problem{
		Kind:     kind,
		Severity: c.severity,
		Subject:  subject,
		Text:     fmt.Sprintf(format, values...),
		Impact:   c.impact,
		Remedy:   c.remedy,
		Docs:     manual + "#" + c.section,
	}
}

// because returns p with a cause, as one line. Joined errors often repeat a line.
func (p Problem) because(cause string) Problem {
	lines := slices.Compact(strings.Split(cause, "\n"))
	cause = strings.Join(strings.Fields(strings.Join(lines, " ")), " ")
	p.Cause = cause
	if runes := []rune(cause); len(runes) > maxCause {
		p.Cause = string(runes[:maxCause]) + "…"
	}
	return p
}

// jointly returns p with a JointText.
func (p Problem) jointly(format string, values ...any) Problem {
	p.JointText = fmt.Sprintf(format, values...)
	return p
}

// affecting returns p with these users, who may be named more than once.
func (p Problem) affecting(users ...string) Problem {
	users = slices.Compact(slices.Sorted(slices.Values(users)))
	p.UserCount = len(users)
	p.Users = slices.Clone(users[:min(len(users), maxUsers)])
	return p
}

// alsoAffecting is like affecting, but keeps the users of p.
func (p Problem) alsoAffecting(users ...string) Problem {
	known := p.UserCount
	p = p.affecting(slices.Concat(p.Users, users)...)
	p.UserCount = max(p.UserCount, known) // the further users may be among the unnamed ones
	return p
}

// causedBy is like affecting, for a problem that the clients of these users may have provoked.
func (p Problem) causedBy(users ...string) Problem {
	p = p.affecting(users...)
	p.Isolated = p.UserCount == 1
	return p
}

// IsEscalated reports whether p is critical although its kind is usually a warning.
func (p Problem) IsEscalated() bool {
	return p.Severity == Critical && classOf(p.Kind).severity != Critical
}

// UnnamedUsers returns the number of affected users beyond those in Users.
func (p Problem) UnnamedUsers() int { return p.UserCount - len(p.Users) }

// merge adds the report of the same problem by another node.
func (p *Problem) merge(other Problem) {
	unnamed := p.UnnamedUsers() + other.UnnamedUsers()
	*p = p.affecting(slices.Concat(p.Users, other.Users)...)
	p.UserCount += unnamed
	p.Nodes = slices.Concat(p.Nodes, other.Nodes)
	p.Stages = slices.Compact(slices.Sorted(slices.Values(slices.Concat(p.Stages, other.Stages))))
	p.Isolated = p.Isolated && other.Isolated
	p.Outnumbering = p.Outnumbering && other.Outnumbering
	if p.Cause == "" && other.Cause != "" { // the remedy of the first node can only be a guess
		p.Cause = other.Cause
		p.Remedy = other.Remedy
	}
	p.addCount(other.Count)
	if urgency(other.Severity) > urgency(p.Severity) {
		p.Severity = other.Severity
		p.Impact = other.Impact
	}
	if p.Since.IsZero() || !other.Since.IsZero() && other.Since.Before(p.Since) {
		p.Since = other.Since
	}
}

func compareProblems(a, b Problem) int {
	return cmp.Or(
		cmp.Compare(urgency(b.Severity), urgency(a.Severity)),
		cmp.Compare(a.order(), b.order()),
		cmp.Compare(a.Subject, b.Subject),
		cmp.Compare(a.Text, b.Text),
	)
}

func urgency(s Severity) int { return slices.Index([]Severity{Note, Warning, Critical}, s) }

// Span returns a duration in its largest unit, such as "3 minutes".
func Span(d time.Duration) string {
	const day = 24 * time.Hour
	switch {
	case d < time.Minute:
		return display.Count(int64(max(d, 0)/time.Second), "second")
	case d < time.Hour:
		return display.Count(int64(d/time.Minute), "minute")
	case d < 2*day:
		return display.Count(int64(d/time.Hour), "hour")
	}
	return display.Count(int64(d/day), "day")
}
