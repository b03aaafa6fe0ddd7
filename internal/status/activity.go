package status

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/starling-mail/starling/internal/frontend/clientstage"
)

// This file joins the journals of all nodes: each change with the notifications that it has caused.
// Events do not name their cause, so a notification belongs to the latest change of its user.
// A change that another one follows at once can therefore show "no client notified". Only
// notifications about a client's selected mailbox count.

const (
	// maxChanges limits Activity.Changes.
	maxChanges = 7
	// notifiedWithin is how long after its end a change can be the cause of a notification. Dovecot
	// reports changes after half a second.
	notifiedWithin = 2 * time.Second
	// sameChangeWithin is the time in which notifications without a known cause count as one change.
	sameChangeWithin = 100 * time.Millisecond
	// settleTime hides the newest changes, whose entries may still be incomplete.
	settleTime = 100 * time.Millisecond
)

// Activity has the latest changes of mailboxes on all nodes.
type Activity struct {
	Changes []Change // the latest first
	Missing []string // nodes that have sent no journal
}

// A Change is a change of a user's mailbox, with the clients that were notified of it.
type Change struct {
	Began time.Time
	User  string
	// Cause is "delivery" or an IMAP command, and Node has served it. Both are empty for other changes,
	// such as mail that the backend has got directly.
	Cause, Node string

	Clients  int
	Notified []string      // the nodes of these clients, sorted
	Latency  time.Duration // from Began until the last notification; 0 without Cause or Clients

	ended   time.Time
	counted []nodeClient
}

// A nodeClient identifies a connection of a user in the cluster.
type nodeClient struct {
	node   string
	client uint64
}

// Delivery is the Cause of a Change by LMTP.
const Delivery = "delivery"

// A NodeJournal is the journal of a node, which was requested at Asked and received at Answered.
type NodeJournal struct {
	clientstage.Journal
	Asked, Answered time.Time
}

// clockError returns by how much the node's clock is certainly ahead. A negative result means behind.
func (j NodeJournal) clockError() time.Duration {
	switch {
	case j.Read.After(j.Answered):
		return j.Read.Sub(j.Answered)
	case j.Read.Before(j.Asked):
		return j.Read.Sub(j.Asked)
	}
	return 0
}

// A nodeEntry is an entry of a journal, by the clock of the node that has asked.
type nodeEntry struct {
	clientstage.Entry
	node string
}

// moment returns when a change began, or when a notification was sent.
func (e nodeEntry) moment() time.Time {
	if e.Stage == clientstage.Notification {
		return e.Ended
	}
	return e.Ended.Add(-e.Took)
}

// LatestChanges joins journals, which are by the names of their nodes.
func LatestChanges(journals map[string]NodeJournal) []Change {
	var entries []nodeEntry
	var from, until time.Time // all journals cover this time
	for _, node := range slices.Sorted(maps.Keys(journals)) {
		j := journals[node]
		ahead := j.clockError()
		for _, e := range j.Entries {
			e.Ended = e.Ended.Add(-ahead)
			entries = append(entries, nodeEntry{e, node})
		}
		if since := j.Since.Add(-ahead); since.After(from) {
			from = since
		}
		if read := j.Read.Add(-ahead); until.IsZero() || read.Before(until) {
			until = read
		}
	}
	until = until.Add(-min(settleTime, until.Sub(from)/2))

	changes := slices.DeleteFunc(changesOf(entries), func(c Change) bool { return c.Began.Before(from) || c.Began.After(until) })
	slices.Reverse(changes)
	return shorten(changes)
}

// shorten leaves maxChanges of the changes, which begin with the latest one. It first removes changes
// of users who have later ones, so that one busy user does not hide the others.
func shorten(changes []Change) []Change {
	const maxPerUser = 2
	perUser := make(map[string]int)
	var fair, surplus []int
	for i, c := range changes {
		perUser[c.User]++
		if perUser[c.User] <= maxPerUser {
			fair = append(fair, i)
		} else {
			surplus = append(surplus, i)
		}
	}
	kept := slices.Concat(fair, surplus)[:min(len(changes), maxChanges)]
	slices.Sort(kept)
	var list []Change
	for _, i := range kept {
		list = append(list, changes[i])
	}
	return list
}

// changesOf returns the changes, oldest first.
func changesOf(entries []nodeEntry) (changes []Change) {
	slices.SortStableFunc(entries, func(a, b nodeEntry) int { return a.moment().Compare(b.moment()) })
	latest := make(map[string]int) // index in changes, by user
	for _, e := range entries {
		i, known := latest[e.User]
		if e.Stage != clientstage.Notification || !known || !changes[i].explains(e) {
			i = len(changes)
			latest[e.User] = i
			changes = append(changes, newChange(e))
		}
		if e.Stage == clientstage.Notification {
			changes[i].addNotification(e)
		}
	}
	// Most CLOSE commands expunge nothing.
	return slices.DeleteFunc(changes, func(c Change) bool { return c.Cause == "CLOSE" && c.Clients == 0 })
}

func newChange(e nodeEntry) Change {
	c := Change{Began: e.moment(), User: e.User, ended: e.Ended}
	if e.Stage != clientstage.Notification {
		c.Cause = cmp.Or(e.Operation, Delivery)
		c.Node = e.node
	}
	return c
}

// explains reports whether c can be the cause of a later notification of its user.
func (c *Change) explains(notification nodeEntry) bool {
	if c.Cause == "" {
		return notification.Ended.Sub(c.ended) <= sameChangeWithin
	}
	return notification.Ended.Sub(c.ended) <= notifiedWithin
}

func (c *Change) addNotification(e nodeEntry) {
	client := nodeClient{e.node, e.Client}
	if e.Client != 0 && slices.Contains(c.counted, client) {
		return
	}
	c.counted = append(c.counted, client)
	c.Clients++
	position, listed := slices.BinarySearch(c.Notified, e.node)
	if !listed {
		c.Notified = slices.Insert(c.Notified, position, e.node)
	}
	if c.Cause != "" {
		c.Latency = e.Ended.Sub(c.Began)
	}
}
