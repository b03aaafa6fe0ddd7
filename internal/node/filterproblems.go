package node

import (
	"context"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/status"
)

// maxFailingFilters limits the users whom the status looks up and names.
const maxFailingFilters = 10

// filterProblems returns the scripts that fail at deliveries. Those of users are only a note, because any
// user could cause a warning otherwise.
func (s *Server) filterProblems(ctx context.Context) (problems []status.ReportedProblem) {
	if !s.hasDatabase() {
		return nil
	}
	failure := s.filters.Runner.SiteFailure()
	if failure != nil {
		problems = append(problems, status.ReportedProblem{
			Kind:    status.FilterFailing,
			Subject: "site",
			Text:    "The site's Sieve rules have failed for a mail.",
			Cause:   failure.Text,
			Impact:  "Such mail is stored, but neither forwarded, answered nor discarded.",
			Remedy:  `Correct the file, and run "imapd reload".`,
		})
	}
	users, hasMore := s.usersWithFailingFilters(ctx)
	if len(users) == 0 {
		return problems
	}
	names := strings.Join(users, ", ") // a note does not list its Users
	if hasMore {
		names += " and others"
	}
	return append(problems, status.ReportedProblem{
		Kind:    status.FilterFailing,
		Subject: "users",
		Text:    "The Sieve script has failed for " + names + ".",
		Users:   users,
		Passing: true,
	})
}

// usersWithFailingFilters ignores errors, because a failing store is reported by itself.
func (s *Server) usersWithFailingFilters(ctx context.Context) (users []string, hasMore bool) {
	accounts, _ := s.filters.Runner.FailingAccounts(ctx, maxFailingFilters+1)
	for _, account := range accounts[:min(len(accounts), maxFailingFilters)] {
		u, err := s.local.UserByAccount(ctx, account)
		if err == nil {
			users = append(users, u.Name)
		}
	}
	slices.Sort(users)
	return users, len(accounts) > maxFailingFilters
}
