package upstreamcheck

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/auth/passwordprobe"
	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/proxy"
)

// LostMechanisms returns a warning about the SASL mechanisms that a backend offers and Starling does
// not, or "". caps are the capabilities before the login.
func LostMechanisms(u *config.Upstream, caps imap.CapSet) string {
	if u.Login == config.LoginOAuth { // its clients are set up anew, with app passwords
		return ""
	}
	offered := slices.Concat(auth.Mechanisms(), u.Tokens)
	var lost []string
	for _, mechanism := range caps.AuthMechanisms() {
		isOffered := slices.ContainsFunc(offered, func(own string) bool { return strings.EqualFold(own, mechanism) })
		if !isOffered {
			lost = append(lost, mechanism)
		}
	}
	if len(lost) == 0 {
		return ""
	}
	slices.Sort(lost)
	const format = "only the backend offers %s: clients that are set to such a method cannot log in through Starling " +
		"(docs/guides/replace-proxy.md#login-methods)"
	return fmt.Sprintf(format, display.Printable(strings.Join(lost, ", ")))
}

// warn is like advise, for a finding that locks users out or lets strangers in.
func (k *check) warn(format string, args ...any) {
	k.warned = true
	k.say("warning", format, args...)
}

// wrongCredentials tries a made-up token and password. It must be the last step, because servers
// delay the logins that follow a refusal.
func (k *check) wrongCredentials(ctx context.Context) {
	u := k.upstream
	if u.Login == config.LoginOAuth {
		if k.opts.WrongPassword {
			k.say("password", `not tried: with login = "oauth", the backend gets no passwords`)
		}
		return
	}
	try := func(w proxy.WrongLogin) error { return w.Try(ctx, u, k.dialer) }
	if u.MasterAppPasswords() {
		k.reportMasterProbe(try(proxy.MasterProbe(u, k.route.LoginName)))
	}
	if u.ProbePasswords && len(u.Tokens) > 0 && k.opts.Login.Mechanism == "" { // with a token, the check sends no other
		wrong := proxy.WrongLogin{User: k.route.LoginName, Mechanism: strings.ToUpper(u.Tokens[0])}
		err := wrong.Probe(u, try)
		k.reportWrong(err, "token", "anybody can open this mailbox until you remove tokens from the [[upstream]]")
	}
	consequence := "anybody can open this mailbox through Starling"
	if u.Lookup != "" {
		consequence = "the lookup must verify the passwords of all users (docs/guides/user-lookup.md)"
	}
	wrong := proxy.WrongLogin{User: k.route.LoginName}
	switch {
	case k.opts.WrongPassword:
		err := try(wrong)
		k.reportWrong(err, "password", consequence)
		if proxy.ProbeResult(err) == passwordprobe.Refused {
			k.say("password", "a wrong one is refused for %s", wrong.User)
		}
	case u.ProbePasswords:
		err := wrong.Probe(u, try)
		k.reportWrong(err, "password", consequence)
	}
}

// reportWrong reports the result of a wrong login, unless the server has refused it.
func (k *check) reportWrong(err error, noun, consequence string) {
	switch proxy.ProbeResult(err) {
	case passwordprobe.Accepted:
		k.warn("the backend accepts a wrong %s for %s, so %s", noun, k.route.LoginName, consequence)
	case passwordprobe.Inconclusive:
		k.say(noun, "a wrong one gets no clear answer: %v", err)
	}
}

// reportMasterProbe reports whether a node would accept app passwords for the server.
func (k *check) reportMasterProbe(result error) {
	err := proxy.MasterProbeError(result)
	if err != nil {
		k.warn("nodes refuse app passwords after their next probe, within ten minutes: %v (docs/guides/access.md)", err)
		return
	}
	k.say("master", "is refused for a made-up user, so app passwords follow the backend's locks")
}
