package node

import (
	"errors"
	"io/fs"
	"time"

	"github.com/starling-mail/starling/internal/base/textfile"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/mailstore/sqlite"
	"github.com/starling-mail/starling/internal/status"
)

// deferralWindow is how long the status names the cause of deferred mail. It spans the first retry
// of an MTA.
const deferralWindow = 10 * time.Minute

// clockHasJumped reports whether a database of the store distrusts the clock.
func clockHasJumped(store localStore) bool {
	now := time.Now()
	for _, c := range store.Cleaners() {
		if !c.Now(now).Equal(now) {
			return true
		}
	}
	return false
}

// problems returns the signs of an operator's mistake or of lost mail.
func (n *eventStage) problems() (list []status.ReportedProblem) {
	for _, c := range n.local.Cleaners() {
		for _, p := range c.Problems() {
			list = append(list, status.ReportedProblem{
				Kind:    status.CleanupStopped,
				Subject: p.Subject,
				Text:    p.Text,
				Remedy:  p.Remedy,
				Passing: p.Passing,
			})
		}
	}
	for _, w := range config.AmbiguousRetentions(n.config.Load()) {
		list = append(list, status.ReportedProblem{
			Kind:    status.CleanupStopped,
			Subject: w.Key,
			Text:    w.String() + ".",
			Remedy:  "Correct the setting, and restart the node.",
		})
	}
	if backup := n.local.BackupState(); backup.Vanished != "" {
		list = append(list, status.ReportedProblem{
			Kind:    status.BackupDamaged,
			Subject: backup.Folder,
			Text:    "Earlier backups have vanished.",
			Cause:   backup.Vanished,
			Remedy:  `Correct this, and run "imapd backup" again.`,
		})
	}
	if s, ok := n.local.(damagedLogLister); ok {
		for _, path := range s.DamagedLogs() {
			list = append(list, status.ReportedProblem{
				Kind:    status.StoreFault,
				Subject: path,
				Text:    "The last changes before a crash were lost, because the write-ahead log was damaged or missing.",
				Remedy:  "Check the disk, and look in the MTA's log for the mail of that time. Then delete " + path + ".",
			})
		}
	}
	list = append(list, n.damagedMail()...)
	cause := wrongStoreKind(n.config.Load())
	last := n.deferrals.last.Load()
	if cause == "" && last != nil && time.Since(last.at) < deferralWindow {
		cause = last.cause
	}
	if cause != "" {
		list = append(list, status.ReportedProblem{Kind: status.RecipientsInDoubt, Text: "Some recipients cannot be resolved, so their mail is deferred.", Cause: cause})
	}
	list = append(list, n.strandedUsers...)
	list = append(list, n.probeProblems()...)
	return append(list, n.faultyFiles()...)
}

// faultyFiles reports the passwd-files that the node cannot read, or has not read to their end.
func (n *storeStage) faultyFiles() (list []status.ReportedProblem) {
	if n.sources == nil {
		return nil
	}
	for path, fault := range n.sources.FileFaults() {
		problem := status.ReportedProblem{Kind: status.LoginSourceFailing, Subject: path, Cause: fault.Error()}
		switch {
		case isUnreadable(fault):
			problem.Text = "The passwd-file " + path + " cannot be read."
			problem.Impact = "Changes of its users and passwords have no effect, and mail for unknown names is deferred. " +
				"After a restart, none of its users can log in."
			problem.Remedy = "Restore the file, or let the node's user read it."
		case errors.Is(fault, textfile.ErrTooLarge):
			problem.Text = "The passwd-file " + path + " exceeds a limit. Logins and mail of the users who were not read get a temporary error."
			problem.Remedy = "Divide the file among several [[auth.source]] tables."
		default: // bad lines concern only their users
			continue
		}
		list = append(list, problem)
	}
	return list
}

// isUnreadable reports whether the fault of a passwd-file concerns the access to it, and not its content.
func isUnreadable(fault error) bool {
	_, unreadable := errors.AsType[*fs.PathError](fault)
	return unreadable
}

// A damagedLogLister is a store that sets damaged write-ahead logs aside.
type damagedLogLister interface {
	DamagedLogs() []string
}

var _ damagedLogLister = (*sqlite.Store)(nil)
