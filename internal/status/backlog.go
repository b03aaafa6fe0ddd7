package status

import "github.com/starling-mail/starling/internal/base/display"

// This file has the problems of a node that is behind with its logins.

const loginIntervalRemedy = "If the backend can take more logins a second, lower login_interval in the [[upstream]], and reload."

func (c *checker) checkLoginQueues() {
	if c.AwaitingCPU > 0 {
		const text = "Node %s is short of CPU time, and has queued %s."
		p := newProblem(LoginsQueued, c.Node, text, c.Node, display.Count(c.AwaitingCPU, "login"))
		c.add(p)
	}
	for upstream, logins := range c.RateLimited {
		const text = "Node %s has queued %s to the [[upstream]] %s, because of its login_interval."
		p := newProblem(LoginsQueued, upstream, text, c.Node, display.Count(logins, "login"), upstream)
		p = p.jointly("Nodes NODES have queued logins to the [[upstream]] %s, because of its login_interval.", upstream)
		p.Remedy = loginIntervalRemedy
		c.add(p)
	}
}

func (c *checker) checkUnwatched() {
	mailboxes, users := sumByUpstream(c.Unwatched)
	for upstream, n := range mailboxes {
		const text = "Node %s is not watching %s of the [[upstream]] %s."
		// Each node has a subject of its own, so that the summary keeps all numbers.
		p := newProblem(MailboxesUnwatched, upstream+" on "+c.Node, text, c.Node, display.Count(n, "open mailbox"), upstream)
		if c.RateLimited[upstream] > 0 {
			p = p.because("login_interval limits how fast the node reconnects")
			p.Remedy = loginIntervalRemedy
		}
		c.add(p.causedBy(users[upstream]...))
	}
}

// sumByUpstream returns the number of mailboxes, and their users, for each backend.
func sumByUpstream(list []UserMailboxes) (mailboxes map[string]int, users map[string][]string) {
	mailboxes = make(map[string]int)
	users = make(map[string][]string)
	for _, m := range list {
		mailboxes[m.Upstream] += m.Count
		users[m.Upstream] = append(users[m.Upstream], m.User)
	}
	return mailboxes, users
}
