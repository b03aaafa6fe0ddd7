// Package connections lists and ends the connections of users on all nodes. Its requests also carry the
// other questions that administrators ask all nodes.
//
// A [Cluster] sends a [Request] to each node and adds up the replies. [Local] knows the clients of one
// node. A [Reporter] gathers all that the nodes know of one user.
package connections

import (
	"time"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/admin/console"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/frontend/clientstage"
	"github.com/starling-mail/starling/internal/proxy/health"
	"github.com/starling-mail/starling/internal/telemetry/datagrams"
)

// The actions of a Request. Nodes of other versions read these texts.
const (
	ListConnections = "list"
	EndConnections  = "end"
	ChangeEvents    = "change events"
	CountDatagrams  = "count datagrams"
	CountLoggedOut  = "logged out"
	DescribeNode    = "describe node"
	DescribeUser    = "describe user"
	ReadClock       = "read clock"
	ReadJournal     = "read journal"
	ListEvents      = "list events"
	ListLockouts    = "list lockouts"
	ListRecipients  = "list recipients"
	ListRefusals    = "list refusals"
	ListServers     = "list servers"
	ListSuccesses   = "list successes"
	ReleaseClients  = "release clients"
	UnlockLogins    = "unlock logins"
)

// A Request is a question to one node, of the kind nodemsg.Clients.
type Request struct {
	Action  string          `json:"action"`
	Which   admin.Selection `json:"which"`
	After   uint64          `json:"after,omitempty"`   // number of the last connection on the previous page
	Release int             `json:"release,omitempty"` // for ReleaseClients; 0 only asks for the load
	Node    string          `json:"node,omitempty"`    // that asks, for CountDatagrams
	// OtherNamesOf lets ListConnections leave out the clients that admin.Connections.OtherNames does not need.
	OtherNamesOf string `json:"other_names_of,omitempty"`
	// Questions are for ListSuccesses and ListRecipients. Within limits the age of the recipients; 0: no limit.
	Questions []health.Question `json:"questions,omitempty"`
	Within    time.Duration     `json:"within,omitempty"`
	// AfterFailure means that a delivery has failed at the node that asks for the recipients.
	AfterFailure bool `json:"after_failure,omitempty"`
	// Planned lets running work finish, for EndConnections.
	Planned bool `json:"planned,omitempty"`
	// MaxDead limits the dead letters of ListEvents, and Change is for ChangeEvents.
	MaxDead int               `json:"max_dead,omitempty"`
	Change  admin.EventChange `json:"change,omitzero"`
}

// A Reply is one node's answer to a Request.
type Reply struct {
	Connections []admin.Connection  `json:"connections,omitempty"`
	Next        uint64              `json:"next,omitempty"` // value of After for the next page; 0: this is the last page
	Ended       int                 `json:"ended,omitempty"`
	Node        *console.Node       `json:"node,omitempty"`    // for DescribeNode
	User        UserState           `json:"user,omitzero"`     // for DescribeUser
	Load        NodeLoad            `json:"load,omitzero"`     // for ReleaseClients
	Journal     clientstage.Journal `json:"journal,omitzero"`  // for ReadJournal
	Time        time.Time           `json:"time,omitzero"`     // for ReadClock
	Events      admin.Events        `json:"events,omitzero"`   // for ListEvents
	Changed     int                 `json:"changed,omitempty"` // dead letters, for ChangeEvents
	Lockouts    []auth.Lockout      `json:"lockouts,omitempty"`
	Unlocked    admin.Unlocked      `json:"unlocked,omitzero"`
	Refusals    []auth.Refusal      `json:"refusals,omitempty"`
	// Recipients has the times of the last deliveries, and RecipientServers their servers, for ListRecipients.
	Recipients       map[string]time.Time `json:"recipients,omitempty"`
	RecipientServers map[string]string    `json:"recipient_servers,omitempty"`
	Answers          []health.Answer      `json:"answers,omitempty"`   // to the Questions, in their order
	Datagrams        *datagrams.Counts    `json:"datagrams,omitempty"` // for CountDatagrams
	// Servers has the users on each server, by its name (UPSTREAM/ADDRESS), for ListServers.
	Servers map[string]admin.UpstreamServer `json:"servers,omitempty"`
}

// A UserState is one node's part of an admin.UserReport. Clients and failed logins have requests of
// their own.
type UserState struct {
	ServerConnections []admin.ServerConnections `json:"server_connections,omitempty"`
	Mailboxes         []admin.WatchedMailbox    `json:"mailboxes,omitempty"`
	Refusals          []admin.Refusal           `json:"refusals,omitempty"`
	SlowLogins        []admin.SlowLogin         `json:"slow_logins,omitempty"`
	Server            string                    `json:"server,omitempty"` // the address at which the user is logged in
	Served            bool                      `json:"served,omitempty"` // see admin.UserReport
}

// A NodeLoad is one node's part of balance.Loads.
type NodeLoad struct {
	Serves     bool `json:"serves"` // it listens for IMAP clients, and is ready
	Clients    int  `json:"clients"`
	Busy       bool `json:"busy"`
	Continuous bool `json:"continuous"`
}
