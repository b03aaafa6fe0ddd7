package proxy

import (
	"context"
	"crypto/x509"
	"errors"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/emersion/go-smtp"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/frontend/clientstage"
	"github.com/starling-mail/starling/internal/lmtp"
	"github.com/starling-mail/starling/internal/lmtp/lmtpreply"
	"github.com/starling-mail/starling/internal/proxy/health"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/imaprelay"
	"github.com/starling-mail/starling/internal/proxy/loginroute"
	"github.com/starling-mail/starling/internal/proxy/passthrough"
	"github.com/starling-mail/starling/internal/proxy/refusal"
)

// This file reports the results of real traffic to package health.

// healthServices has the service of each protocol.
var healthServices = map[string]health.Service{
	auth.ProtocolIMAP:  health.IMAP,
	protocolLMTP:       health.LMTP,
	auth.ProtocolPOP3:  health.POP3,
	auth.ProtocolSieve: health.ManageSieve,
	auth.ProtocolSMTP:  health.Submission,
}

// Health returns the health of all servers that the Proxy uses.
func (p *Proxy) Health() *health.Monitor { return &p.health }

// healthOf returns the health of the server on a route. A member of a pool has the address of its
// IMAP service, whichever service the route leads to.
func (p *Proxy) healthOf(r *Route) *health.Server {
	if r.hold != nil {
		return p.health.Server(r.Upstream.Name, r.hold.Address())
	}
	return p.health.Server(r.Upstream.Name, r.Address)
}

// healthAccount returns one name for all spellings of a login name, like Account.PoolKey.
func (p *Proxy) healthAccount(u *config.Upstream, loginName string) string {
	return p.poolKeys.of(p.poolLoginOf(u, loginName))
}

func (p *Proxy) poolLoginOf(u *config.Upstream, loginName string) poolLogin {
	owner, _ := cutMaster(u, loginName)
	return poolLogin{u.Name, p.normalize(owner)}
}

// reportRefusedPassword follows an IMAP login with a wrong password. If that has worked before, the server
// may be at fault. With a single server, the stage of the login says all.
func (p *Proxy) reportRefusedPassword(r *Route, l Login, err error) {
	if p.o.Stages == nil || !manyServers(r.Upstream) || l.Password == "" || !p.o.Stages.IsKnown(l.attempt()) {
		return
	}
	cause := clientstage.Result{Err: err}.Without(l.Password).Err
	p.healthOf(r).Report(health.PasswordRefused, p.healthAccount(r.Upstream, r.LoginName), cause)
}

// watchLogin makes a login in a pool the user's own failure if it is late, or is refused by a server that
// refuses all recipients. Only credentials that have lately worked count, since anybody can send others.
// The caller must call ended with the result.
func (p *Proxy) watchLogin(r *Route, l Login) (ended func(error)) {
	if r.hold == nil || p.o.Stages == nil || !p.o.Stages.IsKnown(l.attempt()) {
		return func(error) {}
	}
	server := p.healthOf(r)
	service := healthServices[l.Protocol]
	account := p.healthAccount(r.Upstream, r.LoginName)
	answered := sync.OnceFunc(server.Waiting(service, account, false))
	r.loginAnswered = answered
	return func(err error) {
		answered()
		refused := errors.Is(err, auth.ErrCredentials) || errors.Is(err, loginroute.ErrLookupCredentials)
		switch {
		case isTimeout(err):
			server.Performed(service, health.Operation(service), account, health.Late)
		case refused && l.Password != "" && p.calloutStatus(server).Deferring: // a token may have expired
			p.callouts.UserRefused(p.lmtpAddressOf(server))
			server.Performed(service, health.Operation(service), account, health.Failed)
		}
	}
}

// observeIMAP returns imapclient.Dialer.Observe for a backend.
func (p *Proxy) observeIMAP(u *config.Upstream) func(address string) imapclient.Observer {
	return func(address string) imapclient.Observer {
		server := p.health.Server(u.Name, address)
		server.Connecting(health.IMAP)
		return &imapObserver{proxy: p, upstream: p.renewed(u), server: server, session: server.NewSession()}
	}
}

// An imapObserver reports the traffic of one IMAP connection.
type imapObserver struct {
	proxy    *Proxy
	upstream *config.Upstream
	server   *health.Server
	account  string // set by the login
	session  *health.Session
	worked   bool // a command has succeeded
}

var _ imaprelay.MailObserver = (*imapObserver)(nil)

func (o *imapObserver) Connected(err error) { o.server.Connected(health.IMAP, connectionResult(err)) }
func (o *imapObserver) Sent()               { o.session.Sent() }
func (o *imapObserver) Received()           { o.session.Received() }
func (o *imapObserver) Closed()             { o.session.Close() }

func (o *imapObserver) Secured(c *x509.Certificate) { o.server.Secured(c.NotBefore, c.NotAfter) }

func (o *imapObserver) LoggedIn(loginName, agent string, err error) {
	o.account = o.proxy.healthAccount(o.upstream, loginName)
	result := imapLoginResult(err)
	o.server.Served(health.IMAP, o.account, result)
	if result.Outcome == health.Busy && !isTimeout(err) {
		o.session.Dropped(o.account, err)
	}
	if err == nil {
		o.session.LoggedIn(o.account)
	}
	if err == nil || imapclient.ConnectionLimit(err) {
		o.server.Limited(o.account, err)
	}
	asMaster := isMaster(o.upstream, loginName, agent)
	if !asMaster && err == nil {
		o.server.Performed(health.IMAP, health.PasswordLogin, o.account, health.OK)
	}
	if asMaster && (err == nil || imapclient.LoginRefused(err) && !isLockedUser(o.upstream, err)) {
		o.server.UseMaster(masterFingerprint(o.upstream))
		o.server.MasterLoggedIn(o.account, err)
	}
}

func (o *imapObserver) Completed(command string, err error) {
	result := commandResult(err)
	o.worked = o.worked || err == nil
	// Dovecot accepts a login before it opens the mail storage, and says BYE if that fails.
	endsLogin := !o.worked && isBye(err) && byeScope(err) == refusal.Unknown
	if endsLogin {
		result.Outcome = health.Unexplained
	}
	if !isTimeout(err) { // the session reports these
		o.server.Completed(o.account, command, result)
		result.FromStorage = needsStorage(command)
	} else if result.Outcome == health.Failed && command != "LOGOUT" { // see imapclient.Observer.Sent
		o.session.TimedOut()
	}
	if command == "IDLE" && err != nil {
		o.session.IdleFailed(err)
	}
	if needsStorage(command) || endsLogin {
		o.server.Served(health.Commands, o.account, result)
		o.server.Performed(health.Commands, operationOf(command), o.account, result.Outcome)
	} else if mayHangOnStorage(command) {
		o.reportHang(command, result)
	}
}

// reportHang counts a timeout against the server. A success only shows where the user could fail over to.
func (o *imapObserver) reportHang(command string, result health.Result) {
	hangs := isTimeout(result.Err)
	if hangs {
		o.server.Served(health.Commands, o.account, result)
	}
	if hangs || result.Err == nil {
		o.server.Performed(health.Commands, operationOf(command), o.account, result.Outcome)
	}
}

func (o *imapObserver) OpenedInbox(validity uint32) { o.server.OpenedInbox(o.account, validity) }

func (o *imapObserver) RenamedInbox() { o.server.RenamedInbox(o.account) }

func (o *imapObserver) Downloaded(err error) {
	switch {
	case err == nil:
		o.server.Performed(health.Commands, health.Download, o.account, health.OK)
	case breaksDownload(err):
		o.server.Performed(health.Commands, health.Download, o.account, health.Failed)
		o.server.Report(health.DownloadBroken, o.account, err)
	}
}

// operationOf returns one operation for the commands that do the same work.
func operationOf(command string) health.Operation {
	if command == "EXAMINE" {
		return "SELECT"
	}
	return health.Operation(strings.TrimPrefix(command, "UID "))
}

// needsStorage reports whether a command shows that the user's mail can be reached. A server without
// its storage still answers NOOP, and lists INBOX.
func needsStorage(command string) bool {
	switch strings.TrimPrefix(command, "UID ") {
	case "SELECT", "EXAMINE", "STATUS", "APPEND", "FETCH", "STORE", "COPY", "MOVE", "SEARCH", "EXPUNGE":
		return true
	}
	return false
}

// mayHangOnStorage reports whether a command waits for a hanging mount, although its other results say nothing
// about the storage.
func mayHangOnStorage(command string) bool {
	switch strings.TrimPrefix(command, "UID ") {
	case "LIST", "LSUB", "CREATE", "DELETE", "RENAME", "GETQUOTAROOT", "SORT", "THREAD":
		return true
	}
	return false
}

// dialFunc is the type of the field Dial in lmtp.Route and passthrough.Target.
type dialFunc = func(context.Context) (net.Conn, string, error)

// observeDial reports the beginning of each connection, so that one that hangs leads to a probe.
func observeDial(server *health.Server, service health.Service, dial dialFunc) dialFunc {
	return func(ctx context.Context) (net.Conn, string, error) {
		server.Connecting(service)
		return dial(ctx)
	}
}

// reportGreeting reports whether a passthrough service has greeted. Its probe only waits for the first
// byte, so it would contradict a failure after that, such as an invalid certificate.
func reportGreeting(server *health.Server, service health.Service, err error) {
	result := connectionResult(err)
	if err == nil {
		server.HandshakeSucceeded(service)
	}
	if err == nil || result.Outcome == health.Neutral || isNetworkFailure(err) {
		server.Connected(service, result)
		return
	}
	server.Connected(service, health.Result{Outcome: health.OK})
	server.HandshakeFailed(service, result)
}

// observeDelivery makes a delivery on r report its results.
func (p *Proxy) observeDelivery(ctx context.Context, r *Route, route *lmtp.Route) {
	server := p.healthOf(r)
	account := p.healthAccount(r.Upstream, r.LoginName)
	route.Dial = observeDial(server, health.LMTP, route.Dial)
	route.Greeted = func(err error) {
		server.Connected(health.LMTP, connectionResult(err))
		if err != nil {
			server.NoteDeferred(account, err)
		}
	}
	route.Began = func() { r.connected(protocolLMTP) }
	route.DeferRefusal = p.callouts.Status(route.Address).Deferring
	accepted := false
	route.Accepted = func() { accepted = true }
	route.Result = func(err error) {
		if err == nil {
			r.served()
		}
		if !accepted && !route.DeferRefusal {
			route.DeferRefusal = p.awaitVerdict(ctx, route.Address, err)
		}
		switch {
		case accepted:
			result := deliveryResult(err)
			_, result.FromStorage = errors.AsType[*smtp.SMTPError](err)
			server.Served(health.LMTP, account, result)
		case route.DeferRefusal:
			p.reportDeferredRefusal(server, account, err)
		default:
			server.Served(health.LMTP, account, recipientResult(err))
		}
		if !accepted && refusesKnownUser(server, account, err) && r.expiresOnRefusal() {
			route.DeferRefusal = true
		}
		if lmtpreply.Classify(err) == lmtpreply.Quota {
			server.Report(health.QuotaExceeded, account, QuoteReply(err))
		}
	}
	if r.hold != nil {
		route.Failed = func() { p.director.Check(ctx, r.hold, health.LMTP) }
		route.Waiting = func() func() { return server.Waiting(health.LMTP, account, accepted) }
		route.Sent = func() func(bool) { return server.SentMail(account) }
		reportLateGreeting(server, account, route)
	}
}

// HasServed reports whether this node remembers a login or a delivery of a user at a backend.
func (p *Proxy) HasServed(user string) bool {
	u := p.UpstreamOf(user)
	return u != nil && p.health.HasWorked(u.Name, p.healthAccount(u, user))
}

// refusesKnownUser reports whether a reply to RCPT denies an account that has worked. Spam cannot cause that.
func refusesKnownUser(server *health.Server, account string, err error) bool {
	return lmtpreply.Classify(err) == lmtpreply.Recipient && len(server.HaveWorked([]string{account})) > 0
}

// awaitVerdict follows a failure of RCPT, and reports whether the server refuses all recipients. A refusal
// that could bounce waits for a running callout, which takes many round trips.
func (p *Proxy) awaitVerdict(ctx context.Context, address string, err error) bool {
	if lmtpreply.Classify(err) == lmtpreply.Recipient {
		p.callouts.Await(ctx, address)
	}
	return p.callouts.Status(address).Deferring
}

// reportDeferredRefusal follows a failure of RCPT at a server that refuses all recipients.
func (p *Proxy) reportDeferredRefusal(server *health.Server, account string, err error) {
	result := deferredResult(err)
	hasWorked := len(server.HaveWorked([]string{account})) > 0
	if result.Outcome == health.Failed && hasWorked {
		p.callouts.UserRefused(p.lmtpAddressOf(server))
	}
	server.Served(health.LMTP, account, result)
}

// reportLateGreeting makes a delivery that waits for its greeting a failure of the account. If the server
// turns out to hang, the user then fails over, which ends the wait.
func reportLateGreeting(server *health.Server, account string, route *lmtp.Route) {
	dial := route.Dial
	route.Dial = func(ctx context.Context) (net.Conn, string, error) {
		timer := time.AfterFunc(health.LateAfter, func() {
			server.Performed(health.LMTP, health.Operation(health.LMTP), account, health.Busy)
		})
		context.AfterFunc(ctx, func() { timer.Stop() }) // ctx ends with the greeting
		return dial(ctx)
	}
}

// observeTarget makes the connection to t report its greeting. It returns the function that reports
// the result of the login.
func (p *Proxy) observeTarget(r *Route, l Login, t *passthrough.Target) (loggedIn func(error)) {
	server, service := p.healthOf(r), healthServices[l.Protocol]
	account := p.healthAccount(r.Upstream, r.LoginName)
	greeted := false
	loginEnded := func(error) {}
	t.Dial = observeDial(server, service, t.Dial)
	if service == health.POP3 && r.hold != nil {
		t.SentQuit = func(waitingSince func() time.Time) func(bool) { return server.SentQuit(account, waitingSince) }
	}
	t.Greeted = func(err error) {
		greeted = err == nil
		reportGreeting(server, service, err)
		loginEnded = p.watchLogin(r, l)
	}
	return func(err error) {
		defer loginEnded(err)
		if !greeted || errors.Is(err, passthrough.ErrVerification) {
			return
		}
		if err == nil {
			reportLogin(server, service, account, t)
			return
		}
		result := passthroughLoginResult(err)
		if result.Outcome != health.Neutral && p.mayProvokeFailure(l) {
			server.Avoid(account) // a pool still tries another server
			return
		}
		server.Served(service, account, result)
	}
}
