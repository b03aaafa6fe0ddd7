package proxysim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// A secretKind says how long a password or token is accepted.
type secretKind int

const (
	password secretKind = iota // until it expires
	token                      // the same, but by XOAUTH2
	oneTime                    // for one login
)

// A secret is a password or token.
type secret struct {
	kind secretKind
	text string
	user string
	// formerOwner selects the mail of an earlier owner of the name, which has the same UIDVALIDITY.
	formerOwner bool
}

// account returns the name of the secret's mail on the backend's server.
func (s secret) account() string {
	if s.formerOwner {
		return "former-" + s.user
	}
	return s.user
}

// A profile describes one client.
type profile struct {
	secret  secret
	node    int
	mailbox string
}

// A place is a mailbox of one account.
type place struct {
	account string
	mailbox string
}

func (p profile) place() place { return place{p.secret.account(), p.mailbox} }

// A sessionKey identifies the clients that may share connections.
type sessionKey struct {
	secret string
	node   int
}

func (p profile) session() sessionKey { return sessionKey{p.secret.text, p.node} }

// A stepKind is something that a client, the backend or a node does.
type stepKind string

// Steps of clients.
const (
	connect      stepKind = "connect"
	logOut       stepKind = "log out"
	read         stepKind = "read"
	setFlag      stepKind = "set flag"
	expunge      stepKind = "expunge"
	upload       stepKind = "upload"
	shortSearch  stepKind = "short search"
	series       stepKind = "series of commands"
	slowSearch   stepKind = "slow search"
	slowDownload stepKind = "slow download"

	// The STATUS makes the node's connection leave the mailbox, and the series selects it again.
	seriesAfterStatus stepKind = "series of commands after STATUS"
)

// Changes in a client's mailbox that no client makes.
const (
	deliver          stepKind = "deliver"
	deliverByNode    stepKind = "deliver through a node"
	flagAtBackend    stepKind = "set flag at the backend"
	expungeAtBackend stepKind = "expunge at the backend"
	overlap          stepKind = "two overlapping changes"
)

// Faults, and the passing of time.
const (
	wait          stepKind = "wait"
	expire        stepKind = "expire"
	wrongPassword stepKind = "wrong password"
	brokenAccount stepKind = "logins of a broken account"
	refuseIdle    stepKind = "refuse one IDLE"
	refuseStatus  stepKind = "refuse one STATUS"
	restart       stepKind = "restart"
	pauseNode     stepKind = "pause node"
	loseEvents    stepKind = "lose events"
	stopNode      stepKind = "stop node"
	killNode      stepKind = "kill node"
)

// A step concerns one client. Steps for a client that is not connected are left out.
type step struct {
	kind   stepKind
	client int
	// other is the client whose mailbox gets an upload, or whose node takes a delivery.
	other int
	// during has the steps that happen while a command or a fault lasts.
	during []step
	pause  time.Duration // before the next step
	// position is the number of lines that nodes send to the backend between the changes of an overlap,
	// apart from the one whose answer is on its way.
	position int
}

// A scenario is the input of both runs.
type scenario struct {
	nodes  int
	hidden []string // capabilities that the backend lacks
	// dovecot makes the backend greet like Dovecot, whose IDLE a node trusts from the start. It
	// also reports mod-sequences as Dovecot does.
	dovecot    bool
	courier    bool          // the backend greets like Courier
	addresses  bool          // nodes know the addresses of their clients
	noWebhooks bool          // see upstream.StoreOptions
	noTrust    bool          // the backend checks each login, and a node closes an account with its last client
	roundTrip  time.Duration // to the backend
	jitter     time.Duration // the longest random delay that the backend adds to a round trip
	jitterSeed uint64
	// delaysReplies lets the responses of pipelined commands overtake earlier replies to a node, as at Dovecot.
	delaysReplies bool
	// reportDelay is the time that the backend takes to report a change in IDLE.
	reportDelay   time.Duration
	loginDelay    time.Duration
	loginInterval time.Duration // without bursts; 0: the defaults
	refusal       string        // of a wrong password
	// limit is the backend's limit of a user's connections from the nodes; 0: none. It does not apply to
	// direct clients, since each has its own address.
	limit   int
	clients []profile
	steps   []step
}

var mailboxes = []string{"INBOX", "Lists", "Work"}

// withoutExtensions has the capabilities that a backend like Courier lacks.
const withoutExtensions = "QRESYNC CONDSTORE NOTIFY LIST-STATUS UNSELECT"

func pick[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

func newScenario(seed uint64) *scenario {
	r := rand.New(rand.NewPCG(seed, 0))
	s := &scenario{
		nodes:      pick(r, 1, 1, 2, 2, 3, 5),
		hidden:     strings.Fields(pick(r, "", "", "NOTIFY", "QRESYNC", withoutExtensions, "IDLE NOTIFY")),
		dovecot:    pick(r, true, false),
		noWebhooks: seed%3 == 0,
		// A node uses other commands for a near, an ordinary and a distant backend.
		roundTrip:   pick(r, time.Millisecond, 10*time.Millisecond, 30*time.Millisecond),
		reportDelay: pick(r, 0, 500*time.Millisecond, 5*time.Second),
		loginDelay:  pick(r, 0, 0, 5*time.Second),
		refusal: pick(r,
			"NO [AUTHENTICATIONFAILED] Authentication failed.",
			"NO [AUTHENTICATIONFAILED] Login rate limit exceeded",
			"NO [UNAVAILABLE] Temporary authentication failure."),
	}
	limited := r.IntN(4) == 0
	s.addClients(r, limited)
	if limited {
		s.limit = s.mostSessionsOfUser() + r.IntN(2)
	}
	s.connectAll()
	for range 20 {
		s.steps = append(s.steps, s.randomStep(r))
	}
	return s
}

func (s *scenario) addClients(r *rand.Rand, limited bool) {
	for device := range 1 + r.IntN(4) {
		kind := pick(r, password, password, token, oneTime)
		if limited {
			kind = password // the others need a connection for each client
		}
		own := secret{
			kind:        kind,
			text:        fmt.Sprint("secret", device),
			user:        pick(r, "ada", "ada", "ada", "bob"),
			formerOwner: r.IntN(6) == 0,
		}
		if kind == token {
			own.text = tokenPrefix + own.text
		}
		connections := pick(r, 1, 1, 2, 4, 7)
		if kind == oneTime {
			connections = 1
		}
		home := r.IntN(s.nodes)
		for range connections {
			node := pick(r, home, home, home, r.IntN(s.nodes))
			s.clients = append(s.clients, profile{own, node, pick(r, "INBOX", pick(r, mailboxes...))})
		}
	}
}

// connectAll adds the steps in which all clients connect.
func (s *scenario) connectAll() {
	for client := range s.clients {
		s.steps = append(s.steps, step{kind: connect, client: client})
	}
}

func (s *scenario) randomStep(r *rand.Rand) step {
	anyOf := func(kinds ...stepKind) step {
		return step{kind: pick(r, kinds...), client: r.IntN(len(s.clients)), other: r.IntN(len(s.clients))}
	}
	st := pick(r,
		anyOf(read, connect, logOut, wait),
		anyOf(deliver, deliver, deliverByNode, flagAtBackend, expungeAtBackend),
		anyOf(setFlag, setFlag, expunge, upload),
		anyOf(shortSearch, shortSearch, series, slowSearch, slowDownload),
		anyOf(expire, wrongPassword, brokenAccount, refuseIdle, refuseStatus, restart, pauseNode, loseEvents, stopNode, killNode))
	st.pause = pick(r, 0, 50*time.Millisecond, time.Second)
	switch st.kind {
	case shortSearch, series:
		change := anyOf(deliver, flagAtBackend, expungeAtBackend)
		change.client = st.client
		st.during = []step{change}
	case slowSearch, slowDownload, wrongPassword, brokenAccount:
		st.during = []step{anyOf(read), anyOf(deliver)}
	case pauseNode:
		leaves := anyOf(logOut)
		st.during = []step{leaves, {kind: connect, client: leaves.client}, anyOf(deliver, setFlag)}
	case loseEvents:
		st.during = []step{anyOf(setFlag, expunge, upload, deliverByNode)}
	case stopNode, killNode:
		st.during = []step{anyOf(deliver), anyOf(setFlag, upload)}
	}
	return st
}

// sessions returns the number of clients of each session.
func (s *scenario) sessions() map[sessionKey]int {
	counts := map[sessionKey]int{}
	for _, p := range s.clients {
		counts[p.session()]++
	}
	return counts
}

// mostSessionsOfUser returns the lowest limit of connections that lets all clients work.
func (s *scenario) mostSessionsOfUser() int {
	counted := map[sessionKey]bool{}
	counts := map[string]int{}
	most := 0
	for _, p := range s.clients {
		if !counted[p.session()] {
			counted[p.session()] = true
			counts[p.secret.user]++
			most = max(most, counts[p.secret.user])
		}
	}
	return most
}

func (s *scenario) lacks(capability string) bool { return slices.Contains(s.hidden, capability) }

func (s *scenario) String() string {
	return fmt.Sprintf("%d nodes, without %v, Dovecot %t, round trip %v, reports take %v, logins take %v, limit %d\nclients: %v\nsteps: %v",
		s.nodes, s.hidden, s.dovecot, s.roundTrip, s.reportDelay, s.loginDelay, s.limit, s.clients, s.steps)
}
