// Package clientstage records how clients fare at each stage of each protocol, and finds the stages
// that fail or are slow for many of them, whatever the cause
// (docs/internals/design/status.md#stages).
//
// Anybody on the internet can fail at a stage. So the evidence comes from known clients: users who
// are logged in, passwords that have worked, and addresses from which users have logged in.
package clientstage

import (
	"cmp"
	"errors"
	"net/netip"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/base/clientnet"
)

// A Stage is a step on a client's way to its mail. The values appear in JSON and in labels of
// metrics, so they never change.
type Stage string

// The stages.
const (
	Accept       Stage = "accept"
	ProxyHeader  Stage = "proxy_header"
	TLS          Stage = "tls"
	Login        Stage = "login"
	Command      Stage = "command"
	Notification Stage = "notification"
	Delivery     Stage = "delivery"
	// Idle is a time without traffic in IDLE or NOTIFY. It is OK if the connection outlasts it.
	Idle Stage = "idle"
)

// The protocols that no mail client speaks, besides LMTP.
const (
	Admin = "admin" // of the listener for health checks and metrics
	SASL  = "sasl"  // by which an MTA verifies passwords
)

// An Outcome says how an attempt has ended.
type Outcome uint8

// The outcomes.
const (
	OK Outcome = iota
	// Aborted shows nothing: the client has gone, the node stops, or the refusal is routine.
	Aborted
	// Refused may be the client's fault, such as a wrong password or a malformed handshake.
	Refused
	// Failed is the fault of the node or of a server behind it.
	Failed
	// Unlisted means that the client acts as a load balancer or an MTA, but the configuration does
	// not name its address.
	Unlisted
	// Blocked means that a limit turns away the clients of many users.
	Blocked

	outcomes
)

func (o Outcome) String() string {
	return [outcomes]string{"ok", "aborted", "refused", "failed", "unlisted", "blocked"}[o]
}

const (
	// Window is how long an attempt counts at most.
	Window = 2 * time.Minute
	// OutageLife is how long an outage is reported after its last failure, unless a success ends it. It
	// outlasts the delays of the alerts.
	OutageLife = 15 * time.Minute
	// SlowAfter is the duration from which an attempt is slow.
	SlowAfter = 3 * time.Second
	// HangAfter is the duration from which a slow attempt counts as hanging.
	HangAfter = 10 * time.Second
	// MinSilence is the shortest attempt at the stage Idle. No idle timeout is shorter.
	MinSilence = 2 * time.Second
)

// An Attempt is one client's try to pass a stage.
type Attempt struct {
	Protocol string // as in the configuration, without the "s" of implicit TLS
	Stage    Stage
	Address  netip.Addr
	// User is the name that the client has sent for Login, the recipient for Delivery, and the user
	// who is logged in for Command, Notification and Idle. It is empty for other stages.
	User string
	// Password is set for a Login with a password. It is not kept.
	Password string
	// Repeated means that a Login is the node's later check of a session. User is then the user who
	// is logged in.
	Repeated bool
	// Operation is the name of a command, from a fixed list. Only a success of the same operation ends
	// a failure: on a full disk, all reading still works.
	Operation string
	// Claimed is the client that the PROXY header of an unlisted peer names.
	Claimed netip.Addr
	// Client tells the connections of a user on this node apart, for a Notification.
	Client uint64

	// Begin sets these fields for a Login.
	throttled bool
	returning string // see Recorder.ReturningUser
}

// A Result is the end of an Attempt. The zero value is a success.
type Result struct {
	Outcome Outcome
	Err     error  // operators see its text
	Remedy  string // only if Err shows what to change
	Impact  string // only if trying again will not repair the harm
	User    string // the normalised name, after a successful Login
	// Bulk means that the duration depends on the amount of data, so the attempt is never slow.
	Bulk bool
	// Severe marks a refusal that a healthy site does not have every day: a limit is reached, or a backend
	// has broken off the connection. It takes only a few to show an outage.
	Severe bool
	// Replied means that a backend has refused the delivery, and would do so through any node.
	Replied bool
	// OverQuota means that the recipient's mailbox has no room for the message.
	OverQuota bool
}

// Without returns r with the secrets removed from its error, since a server may quote them.
func (r Result) Without(secrets ...string) Result {
	for _, secret := range secrets {
		if secret != "" && r.Err != nil {
			r.Err = errors.New(strings.ReplaceAll(r.Err.Error(), secret, "***"))
		}
	}
	return r
}

// AddressKey returns the first address of the network that counts as one client.
func AddressKey(addr netip.Addr) netip.Addr {
	return clientnet.Of(addr).Addr()
}

// protocolNames has the usual spelling of the protocols that are not written in lower case.
var protocolNames = map[string]string{"imap": "IMAP", "lmtp": "LMTP", "pop3": "POP3", "managesieve": "ManageSieve"}

// ProtocolName returns the name of an Attempt's protocol for a sentence.
func ProtocolName(protocol string) string { return cmp.Or(protocolNames[protocol], protocol) }
