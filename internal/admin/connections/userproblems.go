package connections

import (
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/status"
)

// userProblems returns the problems of "imapd status" that can delay the mail of a user.
func userProblems(all []status.Problem, user string, backend admin.Backend) (list []string) {
	for _, p := range all {
		if !concernsUser(p, user, backend) {
			continue
		}
		text := p.Text
		if p.Cause != "" {
			text = strings.TrimSuffix(text, ".") + ": " + p.Cause
		}
		list = append(list, text)
	}
	return list
}

func concernsUser(p status.Problem, user string, backend admin.Backend) bool {
	switch p.Kind {
	case status.MailboxesPolled, status.MailboxesUnwatched:
		return false // the report has the user's own mailboxes
	case status.UserLimit, status.UsersFailing, status.MTAFailing, status.FilterFailing:
		return slices.Contains(p.Users, user)
	case status.NodeAlone, status.NodeMissing, status.LinkCut, status.MailDeferred, status.DiskLow:
		return true
	case status.StoreUnavailable, status.StoreFull, status.StoreSlow:
		return backend.Upstream == ""
	case status.QuorumLost:
		return backend.Pool || backend.Upstream != "" && backend.Address == "" // it may be why there is none
	case status.UpstreamUnused, status.LoginsQueued:
		return p.Subject == backend.Upstream
	}
	return p.Subject == backend.Upstream+"/"+backend.Address || slices.Contains(p.Users, user)
}
