package upstreamcheck

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/format/capability"
	"github.com/starling-mail/starling/internal/proxy"
	"github.com/starling-mail/starling/internal/proxy/courier"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/upstream"
)

// A check is one call of Run. It reports each step immediately.
type check struct {
	opts     Options
	target   *Target
	config   *config.Config
	router   *proxy.Proxy
	upstream *config.Upstream
	dialer   *imapclient.Dialer
	route    *proxy.Route // the result of findRoute
	prefix   string       // of the user's personal namespace

	// The results so far.
	serverName      string // from the answer to ID
	idles, notifies bool   // the server accepts IDLE and NOTIFY
	advised, warned bool
	working         []string // protocols
	faults          []string
}

// say reports a step.
func (k *check) say(label, format string, args ...any) {
	text := display.Printable(fmt.Sprintf(format, args...))
	k.opts.Report(Step{Label: label, Text: text})
}

func (k *check) fault(format string, args ...any) {
	k.faults = append(k.faults, fmt.Sprintf(format, args...))
}

// run does all checks. It stops at the first error. Faults, such as a certificate that expires
// soon, are only added to k.faults.
func (k *check) run(ctx context.Context) error {
	k.say("upstream", "%s, for %s", k.upstream.Name, k.opts.Login.Name)
	if err := k.find(ctx); err != nil {
		return err
	}
	u, r := k.upstream, k.route
	first := r.Own
	if r.Verified && r.Master != nil { // the server may know only the master's password
		first = *r.Master
	}
	begun := time.Now()
	c, err := k.dialer.Dial(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	k.say("address", "%s (%v), connected in %s", u.HostPort(), c.Remote(), milliseconds(time.Since(begun)))
	k.protection(c.TLS())
	k.say("greeting", "%s", c.Greeting())
	if proxy.LeadsBack(ctx, c, u.Name, u.HostPort()) {
		const text = "%s: %s is this node itself, or leads back to the nodes: set address in the [[upstream]] to the backend"
		return &Failure{Text: fmt.Sprintf(text, u.Name, u.HostPort())}
	}
	if courier.IsGreeting(c.Greeting()) && !k.relays() {
		k.say("note", `relay mode (mode = "relay") is recommended for Courier: in tracking mode, a poll during a STORE `+
			"through another node or a direct connection can make Courier give messages new UIDs (docs/reference/quirks.md)")
	}
	if chosen := k.target.unfinishedMove(); chosen != "" {
		k.warn("this tests %s: the user was moved to %s, but is not there now (imapd upstream list)", r.Address, chosen)
	}
	if lost := LostMechanisms(u, c.Caps()); lost != "" {
		k.warn("%s", lost)
	}
	if err := k.logIn(ctx, c, first, "as "+r.LoginName); err != nil {
		if u.Login == config.LoginOAuth { // a scanner's token may be for SMTP only
			k.services(ctx)
		}
		return err
	}
	if r.Master != nil && !r.Verified {
		// The user's credentials are only needed for this one login. All other checks log in as the
		// master user.
		c.Close()
		c, err = k.dialer.Dial(ctx)
		if err != nil {
			return err
		}
		defer c.Close()
		if err := k.logIn(ctx, c, *r.Master, fmt.Sprintf("as %s, for %s", u.MasterUser, r.LoginName)); err != nil {
			return err
		}
	}
	steps := []func(context.Context, *imapclient.Conn) error{k.abilities, k.mailboxes, k.watch, k.limits}
	if k.opts.Write {
		steps = append(steps, k.tryWrites)
	}
	for _, step := range steps {
		if err := step(ctx, c); err != nil {
			return err
		}
	}
	k.working = []string{config.ProtocolIMAP}
	k.services(ctx)
	c.Close() // at its connection limit, a server would refuse any password
	k.wrongCredentials(ctx)
	k.say("verdict", "%s", k.verdict())
	return nil
}

// verdict sums up the results. Many readers see only this line, so it points to the others.
func (k *check) verdict() string {
	if len(k.faults) > 0 {
		return strings.Join(k.faults, "; ")
	}
	var result string
	switch {
	case k.warned:
		result = "works, but see the warning above"
	case k.advised:
		result = "works, but see the advice above"
	default:
		result = "all is well"
	}
	return strings.Join(k.working, ", ") + ": " + result
}

// tlsSettings has the value of the key tls for each kind of encryption.
var tlsSettings = map[imapclient.Security]string{
	imapclient.TLS:      config.UpstreamImplicit,
	imapclient.StartTLS: config.UpstreamStartTLS,
	imapclient.Plain:    config.UpstreamNone,
}

// find asks for the server of the user, and uses it for all further checks.
func (k *check) find(ctx context.Context) error {
	begun := time.Now()
	r, err := k.findRoute(ctx)
	switch {
	case errors.Is(err, auth.ErrCredentials), errors.Is(err, auth.ErrDisabled), errors.Is(err, auth.ErrExpired):
		text := fmt.Sprintf("%s: the source %s refuses the user: %s", k.upstream.Name, k.upstream.Lookup, display.Printable(err.Error()))
		return &Failure{Text: text, LoginRefused: true}
	case err != nil:
		return &Failure{Text: display.Printable(err.Error())}
	}
	k.route = r
	if k.upstream.Lookup == "" && r.PoolKey == "" {
		return nil
	}
	at := *k.upstream
	at.Address = r.Address
	at.Servers = nil
	at.TLS = tlsSettings[r.Security]
	place := upstream.Place{Address: r.Address, Security: r.Security, AnyCertificate: r.AnyCertificate}
	k.upstream, k.dialer = &at, place.Dialer(k.dialer)
	k.say("lookup", "%s: %s, as %s, in %s", cmp.Or(at.Lookup, "director"), r.Address, r.LoginName, milliseconds(time.Since(begun)))
	return nil
}

// milliseconds formats a duration. All durations have the same unit, so that they are easy to
// compare.
func milliseconds(d time.Duration) string {
	return fmt.Sprintf("%.1f ms", float64(d.Microseconds())/1e3)
}

// protection reports how the connection is protected, and checks when the certificate expires.
func (k *check) protection(s *tls.ConnectionState) {
	if s == nil {
		k.say("tls", "none: passwords and mail are sent in clear text")
		return
	}
	cert := s.PeerCertificates[0] // without a certificate, the handshake fails
	left := time.Until(cert.NotAfter)
	k.say("tls", "%s; certificate for %s, until %s (%s)", tls.VersionName(s.Version), certificateNames(cert),
		cert.NotAfter.UTC().Format(time.DateOnly), display.Count(int(left.Hours()/24), "day"))
	if left < time.Duration(k.opts.CertDays)*24*time.Hour {
		k.fault("the certificate expires on %s", cert.NotAfter.UTC().Format(time.DateOnly))
	}
}

// advise reports a change that would serve users better. Unlike a fault, it is not in the Result.
func (k *check) advise(format string, args ...any) {
	k.advised = true
	k.say("advice", format, args...)
}

func (k *check) logIn(ctx context.Context, c *imapclient.Conn, auth imapclient.Auth, as string) error {
	begun := time.Now()
	err := c.Login(ctx, auth)
	if imapclient.LoginRefused(err) {
		text := fmt.Sprintf("%s: login %s was refused: %s", k.upstream.Name, as, k.explain(err))
		if strings.Contains(k.route.LoginName, "@") && k.upstream.Login != config.LoginOAuth {
			text += " (if the backend knows its users without a domain, set auth_username_format in Dovecot, or strip_domain: " +
				"docs/guides/protocols.md#system-users)"
		}
		return &Failure{Text: text, LoginRefused: true}
	}
	if err != nil {
		return err
	}
	k.say("login", "%s, in %s", as, milliseconds(time.Since(begun)))
	return nil
}

// abilities reports the server's capabilities, and how each feature of Starling works for its users.
func (k *check) abilities(ctx context.Context, c *imapclient.Conn) error {
	caps := c.Caps()
	if caps.Has(imap.CapID) {
		id := imapclient.ID{Fields: [][2]string{{"name", "Starling"}}}
		if err := imapclient.IgnoreRefusal(c.Do(ctx, &id)); err != nil {
			return err
		}
		var words []string
		for _, field := range id.Server {
			words = append(words, field[0]+" "+field[1])
			if strings.EqualFold(field[0], "name") {
				k.serverName = field[1]
			}
		}
		k.say("server", "%s", strings.Join(words, ", "))
	}
	var list []string
	for _, name := range slices.Sorted(maps.Keys(caps)) {
		list = append(list, string(name))
	}
	k.say("capabilities", "%s", strings.Join(list, " "))
	if err := imapclient.IgnoreRefusal(c.Do(ctx, c.EnableForNames()...)); err != nil {
		return err
	}
	if caps.Has(imap.CapQResync) {
		if err := imapclient.IgnoreRefusal(c.Do(ctx, &imapclient.Enable{Caps: []imap.Cap{imap.CapQResync}})); err != nil {
			return err
		}
		if !c.QResync() {
			k.fault("the backend advertises QRESYNC, but does not enable it")
		}
	}
	if k.relays() {
		k.say("features", "clients get the backend's own extensions (relay mode)")
		return nil
	}
	features, err := upstream.FeaturesAt(ctx, c, k.upstream.Idle, k.upstream.EmulateUTF8)
	if err != nil {
		return err
	}
	hidden := capability.NewFilter(k.config.IMAP.HideCapabilities)
	for _, f := range features {
		text := FeatureName(f, caps, hidden)
		if text == "" {
			continue
		}
		if f.Note != "" {
			text += ": " + f.Note
		}
		k.say(string(f.How), "%s", text)
	}
	return nil
}

// FeatureName returns the name of a feature. From a list of emulated extensions it removes those that
// the backend has too or that the node hides, so the result may be empty.
func FeatureName(f upstream.Feature, caps imap.CapSet, hidden *capability.Filter) string {
	names := strings.Split(f.Name, ", ")
	if f.How == upstream.Emulated && len(names) > 1 {
		names = slices.DeleteFunc(names, func(name string) bool { return caps.Has(imap.Cap(name)) })
		names = slices.DeleteFunc(names, hidden.Hides)
	}
	return strings.Join(names, ", ")
}

// mailboxes reports the number of mailboxes, and the namespaces.
func (k *check) mailboxes(ctx context.Context, c *imapclient.Conn) error {
	list := imapclient.List{Patterns: []string{"*"}}
	if err := c.Do(ctx, &list); err != nil {
		return err
	}
	count, delimiter := 0, ""
	for _, e := range list.Entries {
		if !slices.Contains(e.Attrs, imap.MailboxAttrNoSelect) && !slices.Contains(e.Attrs, imap.MailboxAttrNonExistent) {
			count++
		}
		delimiter = e.Delimiter
	}
	more := ""
	if list.Truncated {
		more = " or more"
	}
	k.say("mailboxes", "%d%s, with the hierarchy separator %q", count, more, delimiter)
	if !c.Caps().Has(imap.CapNamespace) {
		return nil
	}
	var ns imapclient.Namespace
	if err := imapclient.IgnoreRefusal(c.Do(ctx, &ns)); err != nil {
		return err
	}
	for _, n := range []struct {
		of   string
		list []imapclient.Prefix
	}{{"personal", ns.Personal}, {"other users'", ns.Other}, {"shared", ns.Shared}} {
		for _, p := range n.list {
			k.say("namespace", "%s: %q", n.of, p.Name)
		}
	}
	if len(ns.Personal) > 0 {
		k.prefix = ns.Personal[0].Name
	}
	return nil
}

// probeName returns a mailbox name that is not in use.
func (k *check) probeName() string {
	var b [6]byte
	_, _ = rand.Read(b[:]) // never fails
	return k.prefix + "imapd-check-" + hex.EncodeToString(b[:])
}
