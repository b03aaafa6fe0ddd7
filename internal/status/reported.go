package status

import "cmp"

// The kinds of problems.
const (
	RecipientsInDoubt Kind = "recipients_in_doubt"
	CleanupStopped    Kind = "cleanup_stopped"
	ListenerFailing   Kind = "listener_failing"
	MTAFailing        Kind = "mta_failing"
	FilterFailing     Kind = "filter_failing"

	MigrationUnfinished Kind = "migration_unfinished"
	MigrationConflict   Kind = "migration_conflict"

	PasswordsUnchecked    Kind = "passwords_unchecked"
	PasswordProbesSkipped Kind = "password_probes_skipped"
	MasterUnchecked       Kind = "master_unchecked"
)

// A ReportedProblem is a sign of an operator's mistake or of lost mail, which the store or the node has
// already put in words.
type ReportedProblem struct {
	Kind        Kind
	Subject     string
	Text, Cause string
	Remedy      string // empty: that of the Kind
	Impact      string // likewise
	Users       []string
	Passing     bool // it is expected after a restart, failover or restore, and ends by itself
}

// Problem returns the problem as a Problem.
func (h ReportedProblem) Problem() Problem {
	p := newProblem(h.Kind, h.Subject, "%s", h.Text).because(h.Cause)
	p.Remedy = cmp.Or(h.Remedy, p.Remedy)
	p.Impact = cmp.Or(h.Impact, p.Impact)
	if len(h.Users) > 0 {
		p = p.affecting(h.Users...)
	}
	if h.Passing {
		p.Severity = Note
	}
	return p
}
